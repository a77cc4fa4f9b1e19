/** Follows one schedule through its life on real nodes. The tests share a cluster and run in order. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type { Schedule, Started } from "../../../src/platform/api/ScheduleSchemas.ts"
import { ended, LocalCluster, type Node, shoal, waitUntil } from "./LocalCluster.ts"

let cluster: LocalCluster

const write = (name: string, text: string): string => {
  const file = Path.join(cluster.folder, name)
  Fs.writeFileSync(file, text)
  return file
}

const anyNode = (): Node => cluster.node(cluster.alive[0]?.name ?? "")
const run = (...args: ReadonlyArray<string>) => shoal([...args, "--server", anyNode().http])
const linesOf = (name: string) => Fs.readFileSync(Path.join(cluster.folder, name), "utf8").split("\n").slice(0, -1)

/** Returns a function that appends a line to a file outside the cluster. */
const recorder = (name: string, exports: string): string =>
  write(
    `${name}.js`,
    `import { appendFileSync } from "node:fs"
    const record = (line) => appendFileSync(${JSON.stringify(write(name, ""))}, line + "\\n")
    export default ${exports}`
  )

const ticks = async (count: number): Promise<void> => {
  const target = new Set(linesOf("tick")).size + count
  await waitUntil(`${count} more runs`, () => new Set(linesOf("tick")).size >= target)
}

beforeAll(async () => {
  cluster = await LocalCluster.start(3)
})
afterAll(() => cluster.stop())

describe("schedules", () => {
  it("reject an invalid expression or time zone in the API", async () => {
    for (
      const [schedule, message] of [
        [{ cron: "0 3 * *" }, "five fields"],
        [{ cron: "@daily", timezone: "Berlin" }, "IANA"]
      ] as const
    ) {
      const body = JSON.stringify({
        service: "bad",
        bundle: btoa("export default () => {}"),
        options: { schedules: [schedule] }
      })
      expect(await anyNode().call("/system/functions", { method: "POST", body }))
        .toMatchObject({ status: 400, body: expect.stringContaining(message) })
    }
  })

  it("post to a function without a scheduled export, with a header that callers cannot forge", async () => {
    const file = recorder(
      "yearly",
      `async (request) => {
        record([request.method, new URL(request.url).pathname, request.headers.get("x-shoal-schedule"), await request.text()].join(" "))
        return new Response()
      }`
    )
    const deployed = await run(
      "deploy",
      file,
      "--schedule",
      "@yearly",
      "--timezone",
      "Asia/Tokyo",
      "--schedule-path",
      "/task"
    )
    expect(deployed.stdout).toMatch(/\(Asia\/Tokyo\) next runs at( \d{4}-01-01 00:00:00,?){3}\n/)
    const forged = { method: "POST", body: "x", headers: { "X-Shoal-Schedule": "@yearly" } }
    await anyNode().call("/function/yearly/task", forged)
    await anyNode().call("/async-function/yearly/task", forged)
    await waitUntil("the async call", () => linesOf("yearly").length === 2)
    const { callId }: Started = JSON.parse((await run("schedules", "run", "yearly", "--json")).stdout)
    await waitUntil("the run", async () => (await anyNode().call(`/system/jobs/${callId}`)).body.includes("succeeded"))
    expect(linesOf("yearly")).toEqual([
      "POST /task  x",
      "POST /task  x",
      expect.stringMatching(/^POST \/task @yearly {"cron":"@yearly","scheduledTime":\d+}$/)
    ])
  })

  it("run each time once across a handover", async () => {
    const file = recorder("tick", "{ scheduled: ({ scheduledTime }) => record(scheduledTime) }")
    expect(await run("deploy", file, "--schedule", "* * * * * *", "--overlap", "allow")).toMatchObject({ code: 0 })
    await ticks(2)
    const master = await cluster.settled(3)
    expect(await run("handover", "--to", master === "n2" ? "n3" : "n2")).toMatchObject({ code: 0 })
    await ticks(2)
    const times = linesOf("tick")
    expect(times).toEqual([...new Set(times)])
  })

  it("account for every time across kill -9 of the master and then of all nodes", async () => {
    const master = cluster.node(await cluster.settled(3))
    master.kill("SIGKILL")
    await ended(master)
    await ticks(2)
    const nodes = [master, ...cluster.alive]
    for (const node of cluster.alive) node.kill("SIGKILL")
    await Promise.all(nodes.map(ended))
    const stoppedAt = Date.now()
    await waitUntil("two runs are missed", () => Date.now() > stoppedAt + 2000)
    const join = nodes.map(({ gossip }) => gossip)
    await Promise.all(nodes.map(({ gossip, name }) => cluster.add(name, { bind: gossip, join })))
    await cluster.settled(3)
    await ticks(2)
    const [first, last] = [Math.min, Math.max].map((pick) => pick(...linesOf("tick").map(Number)))
    await waitUntil("every time has run or is reported as skipped", async () => {
      const [{ skips } = { skips: [] }] = await anyNode().json<ReadonlyArray<Schedule>>(
        "/system/schedules?function=tick"
      )
      const ran = new Set(linesOf("tick").map(Number))
      const times = Array.from({ length: (Number(last) - Number(first)) / 1000 }, (_, at) => Number(first) + 1000 * at)
      // Only the ten most recent ranges of skips are listed.
      const horizon = skips[9] === undefined ? 0 : Date.parse(skips[9].from)
      return times.every((time) =>
        time < horizon || ran.has(time) ||
        skips.some(({ from, to }) => Date.parse(from) <= time && time <= Date.parse(to))
      )
    })
    expect((await run("schedules")).stdout).toMatch(/tick +\* \* \* \* \* \* +UTC .* [1-9]\d* +[1-9]\d*\n/)
  })
})
