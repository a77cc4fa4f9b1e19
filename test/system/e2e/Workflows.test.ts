/** Workflows on real nodes, as their operator sees them. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { DatabaseSync } from "node:sqlite"
import { read, root } from "../../../src/build/docs/Repository.ts"
import * as Site from "./Site.ts"

const code = read("examples/orders/index.ts")
const sender = `export default async (request, env, context) => {
  const [job, id] = new URL(request.url).pathname.split("/").slice(-2)
  return Response.json(await context.enqueue("orders", { id }, { job }))
}`

let site: Site.Site
beforeAll(async () => void (site = await Site.start(2, { args: ["--isolation=required"] })))
afterAll(() => site?.cluster.stop())

/** Writes a project with a variant of the example, whose imports lead to this repository. */
const writeProject = (source: string, settings: object = {}): string => {
  const folder = site.write("shop", {
    "shoal.json": JSON.stringify({ name: "shop", functions: ["orders", "sender"] }),
    "orders/function.json": JSON.stringify({ kv: ["FLOWS"], ...settings }),
    "orders/index.ts": source.replace(`"shoal"`, JSON.stringify(Path.join(root, "src/index.ts"))),
    "sender/index.js": sender
  })
  const modules = Path.join(folder, "node_modules")
  if (!Fs.existsSync(modules)) Fs.symlinkSync(Path.join(root, "node_modules"), modules)
  return folder
}

const node = () => site.cluster.node("n1")
const send = async (path: string) =>
  expect.poll(async () => (await node().call(`/function/sender/${path}`, { method: "POST" })).status).toBe(200)
const list = (query = ""): Promise<ReadonlyArray<Record<"id" | "state" | "wakeAt", string>>> =>
  node().json(`/system/executions${query}`)
const expectStates = (...states: ReadonlyArray<string>) =>
  expect.poll(async () => (await list()).map(({ state }) => state)).toEqual(states)
const doctor = async (): Promise<string> => (await site.attempt(["doctor"])).stdout

let first: string

it("starts from a plain handler, and shows its steps", async () => {
  await site.run("deploy", writeProject(code.replace("7 days", "2 seconds")))
  await send("place/a")
  await expectStates("waiting")
  first = (await list())[0]?.id ?? ""

  expect(await site.run("workflows")).toMatch(/orders +Order +0 +0 +1 /)
  expect(await site.run("workflows", "list", "orders")).toMatch(new RegExp(`${first} +a +orders +Order +waiting`))
  const shown = await site.run("workflows", "show", first)
  expect(shown).toMatch(/waits for .*Shipped/)
  expect(shown).toMatch(/activity +charge +1 /)
  await site.expectLogged("orders", new RegExp(`charge a.*${first}`))
  await expect.poll(async () => (await node().call("/metrics")).body)
    .toMatch(/^shoal_workflow_executions\{.*state="waiting".*\} 1$/m)
})

it("is hidden from another function's token, and is only visible to a reader", async () => {
  const statuses = async (...flags: ReadonlyArray<string>) => {
    const { token } = JSON.parse(
      await site.run("token", "create", flags.join("").replace(/\W/g, ""), "--json", ...flags)
    )
    const headers = { authorization: `Bearer ${token}` }
    const statusOf = async (path: string, method: string) =>
      (await fetch(`${site.cluster.node("n2").http}/system/executions/${first}${path}`, { headers, method })).status
    return [await statusOf("", "GET"), await statusOf("/cancel", "POST")]
  }
  expect(await statuses("--function=sender")).toEqual([404, 404])
  expect(await statuses("--scope=read")).toEqual([200, 403])
})

it("stops a deploy that would strand it", async () => {
  const { code: exitCode, stderr } = await site.attempt(["deploy", writeProject(code, { transactions: false })])
  expect([exitCode, stderr]).toEqual([1, expect.stringContaining("1 unfinished workflow execution of orders")])
})

it("waits while the live version lacks its workflow, and continues after a rollback", async () => {
  await site.run("deploy", writeProject(code.replace("mergeAll(order, ", "mergeAll(")), "--start-empty")
  await send("ship/a")
  await expect.poll(doctor).toContain("the live version of orders lacks the workflow Order")

  await site.run("rollback", "--project=shop")
  expect(await site.run("workflows", "wake")).toContain("1 unfinished execution")
  await expectStates("succeeded")
  await site.expectLogged("orders", "survey a")
  expect(await doctor()).toContain("no execution is stuck")
})

it("compensates when it is cancelled", async () => {
  await send("place/b")
  await expectStates("waiting", "succeeded")
  await site.run("workflows", "cancel", (await list())[0]?.id ?? "")
  await expectStates("cancelled", "succeeded")
  await site.expectLogged("orders", "refund b")
  expect((await site.attempt(["workflows", "cancel", first])).stderr).toContain(`its state is "succeeded"`)
})

it("gets its timer back in a restore into an empty cluster, and continues there", async () => {
  await send("place/c")
  await expectStates("waiting", "cancelled", "succeeded")
  const backup = Path.join(site.cluster.folder, "backup.tar")
  await site.run("backup", backup)

  const target = await Site.start(1, { args: ["--isolation=required"] })
  try {
    const { code: exitCode, stderr, stdout } = await target.attempt(["restore", backup, "--skip-secrets"])
    expect([exitCode, stdout + stderr]).toEqual([0, expect.stringContaining("1 unfinished workflow execution")])
    const restored = target.cluster.node("n1")
    expect(await restored.json("/system/queues?workflows=true")).toMatchObject([{
      function: "orders",
      waiting: 1,
      succeeded: 0
    }])
    // Listings hide a workflow's jobs, and the node has locked their file.
    const copy = Path.join(target.cluster.folder, "jobs")
    Fs.cpSync(Path.join(restored.dataDir, "jobs"), copy, { recursive: true })
    using jobs = new DatabaseSync(Path.join(copy, "jobs.db"))
    const timer = jobs.prepare("SELECT run_at FROM jobs").get()
    const [waiting] = await list()
    expect(Math.abs(Number(timer?.run_at) - Date.parse(waiting?.wakeAt ?? ""))).toBeLessThan(60_000)

    await restored.call("/function/sender/ship/c", { method: "POST" })
    await target.expectLogged("orders", "survey c")
    expect((await restored.call("/system/logs?function=orders")).body).not.toContain("charge")
    expect((await site.attempt(["remove", "orders"])).stderr).toContain("1 unfinished workflow execution")
  } finally {
    await target.cluster.stop()
  }
})

it("is not reported as stranded after a restore under newer code", async () => {
  await site.run("deploy", writeProject(`${code}\nconsole.log("a newer version")`))
  await site.run("restore", Path.join(site.cluster.folder, "backup.tar"), "orders", "--keep-code", "--overwrite-keys")
  await expectStates("waiting", "cancelled", "succeeded")
  expect(await doctor()).toContain("no execution is stuck")
})
