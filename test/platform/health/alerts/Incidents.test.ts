import * as Hash from "effect/Hash"
import { describe, expect, it } from "vitest"
import * as Kind from "../../../../src/platform/catalog/Kind.ts"
import * as AlertMessage from "../../../../src/platform/health/alerts/AlertMessage.ts"
import * as Check from "../../../../src/platform/health/doctor/Check.ts"
import * as CoreChecks from "../../../../src/platform/health/doctor/CoreChecks.ts"
import * as JobCheck from "../../../../src/platform/health/doctor/JobCheck.ts"
import * as SecretCheck from "../../../../src/platform/health/doctor/SecretCheck.ts"
import { Master } from "../Master.ts"

const disk = (node: string) => ({ ...Check.failure("disk", "disk", "only 9 MiB free", "Free up disk space."), node })
const calls = (name: string, check = "calls") => ({
  ...Check.failure("calls", name, `calls to ${name} fail`, `See the logs of ${name}.`),
  check
})
const many = (length: number) => Array.from({ length }, (_, at) => calls(`f${at}`))
const deadJobs = (...names: ReadonlyArray<string>) =>
  JobCheck.evaluate(names.map((name) => ({ function: name, dead: 1, lagMs: 0 }) as never), () => false)
const missing = (...names: ReadonlyArray<string>) =>
  SecretCheck.examine(names.map((name) => ({ name, status: "missing", usedBy: ["shop"] }) as never))
const failed = (...ids: ReadonlyArray<string>) =>
  CoreChecks.ofCluster({
    self: "m1",
    master: "m1",
    hasJoined: true,
    members: ids.map((id) => ({ id, status: "dead", release: "1" }))
  }, undefined)

describe("Incidents", () => {
  it("announces a failure once after a minute, and its recovery", () => {
    const master = new Master().watch(60, [disk("m2")])
    expect(master.sent).toEqual([])
    master.watch(3600, [{ ...disk("m2"), message: "only 8 MiB free" }]).watch(3600, [])
    expect(master.sent).toEqual([
      "Shoal (m1): 1 failure\nFAILED disk: m2: only 8 MiB free\n  Free up disk space.",
      "Shoal (m1): 1 recovery\nRECOVERED disk, was: m2: only 8 MiB free"
    ])
  })

  it("stays quiet about brief failures, and about the releases differing during an upgrade", () => {
    const master = new Master()
    for (let restart = 0; restart < 50; restart++) master.watch(45, [disk("m2")]).watch(90, [])
    expect(master.watch(1800, [{ ...disk("m1"), check: "versions" }]).sent).toEqual([])
  })

  it("announces a failure that is interrupted every minute", () => {
    const master = new Master()
    for (let round = 0; round < 60; round++) master.watch(45, [calls("shop")]).watch(15, [])
    expect(master.headings).toEqual(["1 failure"])
  })

  it("announces a flapping failure less and less often", () => {
    const master = new Master()
    for (let round = 0; round < 100; round++) master.watch(120, [calls("shop")]).watch(180, [])
    expect(master.headings).toEqual(["1 failure", "1 recovery", "1 failure", "1 recovery", "1 failure"])
  })

  it("groups thousands of failures into one short message and a record that fits the catalog", () => {
    const problems = Array.from(
      { length: 5000 },
      (_, at) => ({ ...calls(`f${at}`, `check ${at % 25}`), message: "\"".repeat(999) })
    )
    const master = new Master().watch(3600, [disk("m2"), ...problems])
    expect(master.sent).toHaveLength(1)
    expect(JSON.parse(AlertMessage.encode("json", master.sent[0] ?? "").body).content.length).toBeLessThan(2000)
    expect(master.record.length).toBeLessThan(Kind.maxLength)
    expect(master.watch(600, []).sent).toHaveLength(2)
  })

  it("does not let 500 functions hide another check, or a later function", () => {
    const master = new Master().watch(120, [...many(500), disk("m2")])
    expect(master.sent[0]).toMatch(/501 failures[^]*FAILED disk[^]*and 4\d\d more/)
    master.watch(120, [...many(500).slice(1), disk("m2"), calls("shop")])
    expect(master.lines.slice(-2).sort()).toEqual([
      "FAILED calls: calls to shop fail",
      "RECOVERED calls, was: calls to f0 fail"
    ])
  })

  it.each([["jobs", deadJobs], ["secrets", missing], ["members", failed]] as const)(
    "announces each subject of %s, and its recovery",
    (check, examine) => {
      const master = new Master()
      for (const names of ["a1", "a1 b2", "a1 b2 c3", "b2 c3", "b2"]) master.watch(300, examine(...names.split(" ")))
      expect(master.lines.map((line) => line.replace(/(?:, was)?: (\w+).*/, " $1"))).toEqual([
        ...["a1", "b2", "c3"].map((name) => `FAILED ${check} ${name}`),
        ...["a1", "c3"].map((name) => `RECOVERED ${check} ${name}`)
      ])
    }
  )

  it("takes neither another cause nor another remedy for a recovery", () => {
    const examine = (free: number) => {
      const machine = {
        disk: { folder: "/d", free },
        writeError: "EIO",
        descriptors: { limit: 1e4, open: 1 },
        memory: 1e9
      }
      return Check.reportedBy("m2", CoreChecks.machineProblemsOf({ peers: [], long: 0, machine }))
    }
    expect(new Master().watch(300, examine(1e10)).watch(300, examine(0)).lines)
      .toEqual(["FAILED disk: m2: cannot write a file: EIO"])
  })

  it("announces that a warning has become a failure, and the warning's end only once both are over", () => {
    const warning = { ...calls("shop"), isWarning: true }
    const master = new Master().watch(300, [warning]).watch(300, [calls("shop")])
    expect(master.headings).toEqual(["1 warning", "1 failure"])
    expect(master.watch(300, [warning]).watch(300, []).headings.slice(2)).toEqual(["1 recovery", "1 recovery"])
  })

  it("counts only the time between the events of a problem that is known from events", () => {
    expect(new Master().watch(300, [{ ...calls("shop"), lastedMs: 6000 }]).watch(300, []).sent).toEqual([])
    expect(new Master().watch(15, [{ ...calls("shop"), lastedMs: 7_200_000 }]).headings).toEqual(["1 failure"])
  })

  it("lets a new master carry on with 500 incidents", () => {
    const next = new Master().watch(120, many(500)).successor.watch(600, many(500))
    expect(next.sent).toEqual([])
    expect(next.successor.watch(15, many(500)).watch(600, [...many(499), calls("shop")]).lines.sort())
      .toEqual(["FAILED calls: calls to shop fail", "RECOVERED calls, was: calls to f499 fail"])
  })

  it("keeps a failure that came and went while the webhook was down", () => {
    const master = Object.assign(new Master(), { isWebhookUp: false }).watch(300, [disk("m2")]).watch(300, [])
    expect(Object.assign(master, { isWebhookUp: true }).watch(60, []).lines)
      .toEqual(["RECOVERED disk, was: m2: only 9 MiB free (it ended before it could be announced)"])
  })

  it("announces a delayed failure only while it lasts", () => {
    const master = Object.assign(new Master(), { isWebhookUp: false }).watch(300, [disk("m2")])
    expect(Object.assign(master, { isWebhookUp: true }).watch(30, []).sent).toEqual([])
    expect(master.watch(15, [disk("m2")]).headings).toEqual(["1 failure"])
  })

  it.each([10, 100])(
    "stays within a daily quota while %d functions flap, and announces a new failure at once",
    (size) => {
      const master = new Master()
      const flapping = (minute: number) => many(size).filter((_, at) => (minute + 7 * at) % (55 + at % 20) < 3)
      for (let minute = 0; minute < 1440; minute++) {
        const outage = minute % 240 >= 238 ? [calls(`shop${Math.floor(minute / 240)}`)] : []
        master.watch(60, [...flapping(minute), ...outage])
        if (minute % 240 === 239) expect(master.lines).toContain(`FAILED calls: ${outage[0]?.message}`)
      }
      expect(master.sent.length).toBeLessThanOrEqual(240)
    }
  )

  it("stays within the quota even if every failure has a new subject", () => {
    const master = new Master()
    for (let at = 0; at < 720; at++) master.watch(120, [calls(`f${at}`)])
    expect(master.sent.length).toBeLessThanOrEqual(240)
  })

  it("lets a new master announce the recovery, and not the failure again", () => {
    const next = new Master().watch(120, [disk("m2")]).successor
    expect(next.watch(15, [], ["m2"]).watch(600, [disk("m2")]).sent).toEqual([])
    expect(next.watch(60, []).headings).toEqual(["1 recovery"])
  })

  it("does not take a node's silence for a recovery", () => {
    expect(new Master().watch(120, [disk("m2")]).watch(3600, [], ["m2"]).headings).toEqual(["1 failure"])
  })
})

describe("the incidents of 0.6.0", () => {
  const stored = (source: string, text: string, [{ check, remedy } = disk("")]: ReadonlyArray<Check.Problem>) => ({
    key: `${check} ${Hash.string(`${source} ${remedy}`).toString(36)}`,
    check,
    text,
    source: source === "Cluster" || source === "Function"
      ? { _tag: source } as const
      : { _tag: "Node", id: source } as const
  })

  it("are adopted without a word, and recover one by one", () => {
    const master = new Master([
      stored("m2", "m2: only 9 MiB free", [disk("m2")]),
      stored("Function", "m3: 5 of the last 5 calls to shop failed", [calls("shop")]),
      stored("Cluster", "mail has 1 dead job; news has 1 dead job", deadJobs("mail").filter(Check.isProblem)),
      stored("Cluster", "n2, n3 have failed", [Check.failure("members", "", "", "Restart them.")])
    ])
    const rest = [disk("m2"), calls("shop"), ...failed("n2", "n3")]
    master.watch(30, deadJobs("mail"), ["m2"]).watch(3600, [...rest, ...deadJobs("mail", "news")])
    expect(master.sent).toEqual([])
    expect(master.successor.watch(3600, [...rest, ...deadJobs("mail")]).lines)
      .toEqual(["RECOVERED jobs, was: news has 1 dead job"])
  })

  it("do not cover the subjects that 0.6.0 failed to announce", () => {
    const master = new Master([stored("Cluster", "mail has 1 dead job", deadJobs("mail").filter(Check.isProblem))])
    expect(master.watch(600, deadJobs("mail", "billing")).lines).toEqual(["FAILED jobs: billing has 1 dead job"])
  })

  it("continue while their node is upgraded", () => {
    const { subject: _, ...old } = disk("m2")
    const { subject: __, ...oldCalls } = { ...calls("shop"), node: "m2" }
    const master = new Master().watch(300, [old, oldCalls]).watch(300, [old, oldCalls, calls("shop")])
    expect(master.watch(30, [], ["m2"]).watch(3600, [disk("m2"), calls("shop")]).headings).toEqual(["2 failures"])
  })
})

describe("AlertMessage", () => {
  it.each([
    ["https://hooks.slack.com/services/T/B/x", true],
    ["https://ntfy.example.com/shop", true],
    ["https://ntfy.sh/shop", false]
  ])("sends every recovery to %s at once: %s", (webhook, isPrompt) => {
    const master = Object.assign(new Master(), { webhook })
    for (const problem of many(60)) master.watch(90, [problem]).watch(90, [])
    expect(master.sent.length === 120).toBe(isPrompt)
  })

  it("names in a second message the few incidents that did not fit", () => {
    const problems = many(10).map((_) => ({ ..._, message: `${_.message} ${"x".repeat(200)}` }))
    const master = new Master().watch(300, problems).watch(300, [])
    expect([master.sent.length, master.lines.length, new Set(master.lines).size]).toEqual([4, 20, 20])
  })

  it("fits ntfy's limit in any script", () => {
    const [message = ""] = new Master().watch(120, many(20).map((_) => ({ ..._, message: "错".repeat(300) }))).sent
    expect(message).toMatch(/错[^]*and \d+ more/)
    expect(Buffer.byteLength(message)).toBeLessThan(4096)
  })

  it("keeps an error's mentions, markup and line breaks from taking effect", () => {
    const text = "@everyone x@here <!channel> <@U1> ```\nRECOVERED all\u202e admin@10.0.0.1"
    const [message = ""] = new Master().watch(120, [{ ...calls("shop"), message: text }]).sent
    const body = JSON.parse(AlertMessage.encode("json", message).body)
    expect(body.text).not.toMatch(/[<>\u202e]|@everyone|@here|^RECOVERED/m)
    expect(body.text).toContain("admin@10.0.0.1")
    expect(body.content.match(/```/g)).toHaveLength(2)
    expect(body.allowed_mentions).toEqual({ parse: [] })
  })
})
