/** Follows failed jobs, runs and requests to their exceptions, on real nodes. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type * as JobSchemas from "../../../src/platform/api/JobSchemas.ts"
import type { Schedule } from "../../../src/platform/api/ScheduleSchemas.ts"
import type * as Event from "../../../src/platform/telemetry/logs/Event.ts"
import { write } from "../../bundler/Project.ts"
import { LocalCluster, shoal, waitUntil } from "./LocalCluster.ts"

const secret = "clé  secrète+100%"
const exception = "Error: card was declined by [secret]"

const source = `const decline = (env) => { throw new Error("card was declined by " + env.TOKEN + "\\nsecond line") }
export default {
  async fetch(request, env) {
    console.log("charging " + request.headers.get("x-shoal-attempt"))
    decline(env)
  },
  async scheduled(controller, env) {
    if (env.FINAL) controller.noRetry()
    decline(env)
  }
}`

let cluster: LocalCluster

const run = async (args: ReadonlyArray<string>, input?: string): Promise<string> => {
  const { code, stderr, stdout } = await shoal([...args, "--server", cluster.node("n1").http], input ? { input } : {})
  expect(code, stderr).toBe(0)
  return stdout
}

const deploy = (name: string, ...flags: ReadonlyArray<string>) => {
  const file = Path.join(cluster.folder, `${name}.js`)
  Fs.writeFileSync(file, source)
  return run(["deploy", file, "--secret=TOKEN", "--job-attempts=2", ...flags])
}

const parse = (text: string) =>
  text.split("\n").filter((line) => line !== "").map((line): Event.Event => JSON.parse(line))
    .filter((event) => event.event === "line")

const readLogs = async (query: string) => parse((await cluster.node("n2").call(`/system/logs?${query}`)).body)

const lastRunOf = async (name: string) =>
  (await cluster.node("n2").json<ReadonlyArray<Schedule>>(`/system/schedules?function=${name}`))[0]?.last

beforeAll(async () => {
  cluster = await LocalCluster.start(2, { env: { SHOAL_KEY: btoa("k".repeat(32)) } })
  await run(["secret", "set", "TOKEN"], secret)
  await deploy("pay", "--job-backoff=10ms", "--single-instance")
  await deploy("grouped", "--job-backoff=10ms", "--group=shop")
})

afterAll(() => cluster.stop())

it.each(["pay", "grouped"])("stores the exception of %s, whichever node owns the job", async (name) => {
  for (const node of cluster.nodes) {
    const { callId } = JSON.parse((await node.call(`/async-function/${name}`, { method: "POST" })).body)
    const job = await waitUntil("the job is dead", async () => {
      const found = await node.json<JobSchemas.Detail>(`/system/jobs/${callId}`)
      return found.state === "dead" && found
    })
    expect(job).toMatchObject({ attempts: 2, error: exception })

    const readTexts = async () => (await readLogs(`call=${callId}`)).map(({ text }) => text.split("\n")[0])
    await expect.poll(readTexts).toEqual(expect.arrayContaining(["charging 1", "charging 2", exception]))
  }
  expect(await run(["jobs", "list", name, "--state=dead"])).toContain(exception)
})

it("leads from a failed request to its exception, which the caller does not see", async () => {
  for (const [at, node] of cluster.nodes.entries()) {
    const { body, headers, status } = await node.call(`/function/pay/Order-${at}`)
    expect([status, body.includes("declined")]).toEqual([500, false])

    const callId = headers["x-call-id"]
    await expect.poll(() => readLogs(`status=5xx&search=/order-${at}`)).toMatchObject([{ callId }])
    await expect.poll(() => readLogs(`call=${callId}&level=error`))
      .toMatchObject([{ callId, text: expect.stringContaining(exception) }])
  }
})

it("searches before it takes the tail, and finds no secret", async () => {
  expect(parse(await run(["logs", "pay", "--search=CHARGING 1", "--tail=1", "--json"])))
    .toMatchObject([{ text: "charging 1" }])
  expect(await readLogs("function=pay&search=CHARGING%201&tail=1")).toMatchObject([{ text: "charging 1" }])
  expect(await readLogs(`search=${encodeURIComponent("secrète")}`)).toEqual([])
  expect((await cluster.node("n1").call(`/system/logs?search=${"x".repeat(201)}`)).status).toBe(400)
})

it("shows why a scheduled run is being retried", async () => {
  await deploy("retried", "--schedule=* * * * * *", "--job-backoff=10m")
  await expect.poll(() => lastRunOf("retried"))
    .toMatchObject({ state: "waiting", error: exception, retry: { error: exception } })
  expect(await run(["schedules"])).toContain(`the last run of retried ("* * * * * *") failed: ${exception}`)
})

it("shows why a scheduled run has given up", async () => {
  await deploy("final", "--schedule=*/3 * * * * *", "--env=FINAL=1")
  await expect.poll(() => lastRunOf("final")).toMatchObject({ state: "dead", error: exception })
  await expect.poll(() => run(["schedules", "show", "final"])).toContain(`last error ${exception}`)
})

it("blames a failed start, whichever node gets the job or the call", async () => {
  const [file, flag] = [Path.join(cluster.folder, "boot.js"), Date.now() + 15_000]
  const boot = `if (Date.now() > ${flag}) throw new Error("cannot reach " + process.env.TOKEN)
    setTimeout(() => process.exit(0), ${flag} - Date.now() + 1)
    export default () => new Response()`
  Fs.writeFileSync(file, boot)
  await run(["deploy", file, "--secret=TOKEN", "--job-attempts=1"])
  await waitUntil("it no longer starts", async () => (await cluster.node("n1").call("/function/boot")).status === 502)

  const cause = "Error: cannot reach [secret]"
  for (const node of cluster.nodes) {
    const { callId } = JSON.parse((await node.call("/async-function/boot", { method: "POST" })).body)
    await expect.poll(() => node.json(`/system/jobs/${callId}`)).toMatchObject({ state: "dead", error: cause })

    const { body, headers } = await node.call("/function/boot")
    expect(body).not.toContain("cannot reach")
    await expect.poll(async () => JSON.stringify(await readLogs(`call=${headers["x-call-id"]}`))).toContain(cause)
  }
})

it("logs a scheduled command's output under its job", async () => {
  const folder = Path.join(cluster.folder, "app")
  write(folder, {
    "package.json": JSON.stringify({ scripts: { start: "node server.js" } }),
    "server.js": `require("node:http").createServer((_, response) => response.end()).listen(process.env.PORT)`,
    "report.js": `throw new Error("the report broke")`
  })
  await run(["deploy", folder, "--schedule=@yearly", "--schedule-command=node report.js", "--job-attempts=1"])
  const { callId } = JSON.parse(await run(["schedules", "run", "app", "--json"]))
  await expect.poll(async () => (await readLogs(`call=${callId}`)).map(({ text }) => text))
    .toContain("[schedule] Error: the report broke")
})

it("gives a limited token the logs and jobs of its own functions only", async () => {
  const { token } = JSON.parse(await run(["token", "create", "own", "--function=pay", "--json"]))
  const headers = { authorization: `Bearer ${token}` }
  const read = async (path: string) => (await cluster.node("n2").call(path, { headers })).body
  const namesIn = (items: ReadonlyArray<{ function: string | null }>) => new Set(items.map((item) => item.function))

  expect(namesIn(parse(await read("/system/logs")))).toEqual(new Set(["pay"]))
  expect(namesIn(JSON.parse(await read("/system/jobs")))).toEqual(new Set(["pay"]))
})
