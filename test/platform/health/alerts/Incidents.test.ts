import { describe, expect, it } from "vitest"
import * as Kind from "../../../../src/platform/catalog/Kind.ts"
import * as AlertMessage from "../../../../src/platform/health/alerts/AlertMessage.ts"
import * as AlertRecord from "../../../../src/platform/health/alerts/AlertRecord.ts"
import * as Incidents from "../../../../src/platform/health/alerts/Incidents.ts"

const disk = (id: string): Incidents.Failure => ({
  check: "disk",
  text: `${id}: only 9 MiB free`,
  remedy: "Free up disk space.",
  source: { _tag: "Node", id }
})
const calls = (name: string, check = "calls"): Incidents.Failure => ({
  check,
  text: `calls to ${name} fail`,
  remedy: `See the logs of ${name}.`,
  source: { _tag: "Function" }
})

/** A master that evaluates every 15 seconds. */
class Master {
  state: Incidents.State = new Map()
  readonly sent: Array<string> = []
  isWebhookUp = true

  watch(seconds: number, failures: ReadonlyArray<Incidents.Failure>, unheard: ReadonlyArray<string> = []) {
    for (let at = 0; at < seconds; at += 15) {
      this.state = Incidents.observe(this.state, { failures, unheard: new Set(unheard) }, 15_000)
      const due = Incidents.due(this.state)
      if (due.length === 0 || !this.isWebhookUp) continue
      this.sent.push(AlertMessage.describe("m1", due))
      this.state = Incidents.acknowledge(this.state, due)
    }
    return this
  }

  get headings() {
    return this.sent.map((text) => /: (.*)/.exec(text)?.[1])
  }
}

describe("Incidents", () => {
  it("announces a failure once after a minute, and its recovery", () => {
    const master = new Master().watch(60, [disk("m2")])
    expect(master.sent).toEqual([])
    master.watch(3600, [{ ...disk("m2"), text: "m2: only 8 MiB free" }]).watch(3600, [])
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
    const many = Array.from(
      { length: 5000 },
      (_, at) => ({ ...calls(`f${at}`, `check ${at % 25}`), text: "\"".repeat(999) })
    )
    const master = new Master().watch(3600, [...many, disk("m2")])
    expect(master.sent).toHaveLength(1)
    expect(JSON.parse(AlertMessage.encode("json", master.sent[0] ?? "").body).content.length).toBeLessThan(2000)
    expect(AlertRecord.announced.encode(Incidents.toStored(master.state)).length).toBeLessThan(Kind.maxLength)
    expect(master.watch(600, []).sent).toHaveLength(2)
  })

  it("does not let 500 functions hide another check", () => {
    const many = Array.from({ length: 500 }, (_, at) => calls(`f${at}`))
    expect(new Master().watch(120, [...many, disk("m2")]).sent[0]).toMatch(/FAILED disk[^]*488 more/)
  })

  it("keeps a failure that came and went while the webhook was down", () => {
    const master = Object.assign(new Master(), { isWebhookUp: false }).watch(300, [disk("m2")]).watch(300, [])
    expect(Object.assign(master, { isWebhookUp: true }).watch(60, []).headings).toEqual(["1 failure", "1 recovery"])
  })

  it("lets a new master announce the recovery, and not the failure again", () => {
    const stored = Incidents.toStored(new Master().watch(120, [disk("m2")]).state)
    const next = Object.assign(new Master(), { state: Incidents.restore(stored) })
    expect(next.watch(15, [], ["m2"]).watch(600, [disk("m2")]).sent).toEqual([])
    expect(next.watch(60, []).headings).toEqual(["1 recovery"])
  })

  it("does not take a node's silence for a recovery", () => {
    expect(new Master().watch(120, [disk("m2")]).watch(3600, [], ["m2"]).headings).toEqual(["1 failure"])
  })
})

describe("AlertMessage", () => {
  it("keeps an error's mentions, markup and line breaks from taking effect", () => {
    const text = "@everyone x@here <!channel> <@U1> ```\nRECOVERED all\u202e admin@10.0.0.1"
    const [message = ""] = new Master().watch(120, [{ ...calls("shop"), text }]).sent
    const body = JSON.parse(AlertMessage.encode("json", message).body)
    expect(body.text).not.toMatch(/[<>\u202e]|@everyone|@here|^RECOVERED/m)
    expect(body.text).toContain("admin@10.0.0.1")
    expect(body.content.match(/```/g)).toHaveLength(2)
    expect(body.allowed_mentions).toEqual({ parse: [] })
  })
})
