/** A handler's `release` export on real nodes. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { setTimeout as sleep } from "node:timers/promises"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import { blockOf } from "../../docs/CodeBlocks.ts"
import * as Site from "./Site.ts"

let site: Site.Site
beforeAll(async () => void (site = await Site.start(2)))
afterAll(() => site?.cluster.stop())

const table = { "migrations/1_runs.sql": "CREATE TABLE runs (text)" }
const record = (text: string): string => `await env.DB.prepare("INSERT INTO runs VALUES (?)").bind(${text}).run()`
const write = (edition: string, step: string, settings: object = {}): string =>
  site.write("notes", {
    ...table,
    "function.json": JSON.stringify({ sql: ["DB"], group: "app", secrets: ["TOKEN"], env: { edition }, ...settings }),
    "index.js": `export const release = async (env) => { ${step} }
      export default (_, env) => new Response(env.edition)`
  })
const runsOf = async (name: string): Promise<ReadonlyArray<string>> => {
  const [{ results }] = JSON.parse(await site.run("sql", "query", name, "SELECT text FROM runs", "--json"))
  return results.map(({ text }: { readonly text: string }) => text)
}
const deploy = async (folder: string, code = 0): Promise<string> => {
  const { stderr, stdout, ...result } = await site.attempt(["deploy", folder])
  expect(result.code, stdout + stderr).toBe(code)
  return stdout + stderr
}
const live = async (): Promise<string> => (await site.cluster.node("n2").call("/function/notes")).body

it("runs once for each deploy, after the migrations, and masks secrets in its output", async () => {
  await site.attempt(["secret", "set", "TOKEN"], { input: "hunter2-hunter2" })
  const step = `${
    record("env.edition + env.TOKEN.length")
  }; console.log("seeded", env.TOKEN); console.warn("last line")`
  const output = await deploy(write("one", step))
  expect(output).toMatch(/applied the migration[^]*running the release export of notes[^]*seeded/)
  expect(output).toContain("last line")
  expect(output).not.toContain("hunter2")
  await deploy(write("two", step))
  expect([await live(), await runsOf("notes")]).toEqual(["two", ["one15", "two15"]])
})

it("does not run for a visitor, a restart or a rollback", async () => {
  for (const { http } of site.cluster.nodes) {
    const headers = { ...site.headers, "x-shoal-release-step": "1" }
    const response = await fetch(`${http}/function/notes`, { method: "OPTIONS", headers })
    expect(await response.text()).toBe("two")
  }
  await site.run("restart", "notes")
  await site.run("rollback", "notes")
  expect([await live(), await runsOf("notes")]).toEqual(["one", ["one15", "two15"]])
})

it("keeps the live version after a throw, and ends a step that times out", async () => {
  const thrown = await deploy(write("bad", `throw new Error("no seed for " + env.TOKEN)`), 1)
  expect(thrown).toMatch(/no seed for[^]*the release export failed, so notes was not deployed/)
  expect(thrown).not.toContain("hunter2")

  const failed = await deploy(write("typo", `await env.DB.prepare("SELECT * FROM missing").all()`), 1)
  expect(failed).toMatch(/no such table: missing.*\n +at .*index\.js:1:/)
  expect(failed).not.toContain("file://")

  const late = `await new Promise((done) => setTimeout(done, 2500)); ${record("'late'")}`
  expect(await deploy(write("slow", late, { release: { timeoutMs: 1000 } }), 1)).toContain("timed out after 1 s")
  await sleep(2000)
  expect([await live(), await runsOf("notes")]).toEqual(["one", ["one15", "two15"]])
})

it("outlasts the call timeout, and keeps another deploy out meanwhile", async () => {
  const isOpen = `await env.DB.prepare("SELECT 1 FROM runs WHERE text = 'go'").first()`
  const step = `${record("'waiting'")}; while (!${isOpen}) await new Promise((done) => setTimeout(done, 100))`
  const folder = write("three", step, { limits: { timeoutMs: 1000 } })
  const first = deploy(folder)
  await expect.poll(() => runsOf("notes"), { timeout: 60_000 }).toContain("waiting")
  const second = await site.attempt(["deploy", folder, "--server", site.cluster.node("n1").http])
  expect(second.stderr).toContain("another deploy of notes is in progress")

  await site.run("sql", "query", "notes", "INSERT INTO runs VALUES ('go')")
  await first
  expect([await live(), await runsOf("notes")]).toEqual(["three", ["one15", "two15", "waiting", "go"]])
})

it("runs the guide's example", async () => {
  await site.deploy("guide", {
    "function.json": `{ "sql": ["DB"] }`,
    "migrations/1_settings.sql": "CREATE TABLE settings (name PRIMARY KEY, value)",
    "index.js": `${blockOf("docs/reference/runtimes.md", "export const release")}
      export default async (_, { DB }) => Response.json(await DB.prepare("SELECT * FROM settings").raw())`
  })
  expect(await site.cluster.node("n2").json("/function/guide")).toEqual([["theme", "light"]])
})

it("runs for every kind of handler in a project, after the migrations of all of them", async () => {
  const handler = "export default { fetch: () => new Response() }"
  const step = (text: string): string => `export async function release(env) { ${record(text)} }`
  const functions = {
    common: [{}, `exports.release = async (env) => { ${record("'common'")} }; exports.handler = async (event) => ({})`],
    flows: [
      { queues: { producers: { MAIL: { queue: "mail" } }, consumers: { mail: {} } } },
      `${step("'flows ' + typeof env.MAIL.send")}; export default { fetch: () => new Response(), queue() {} }`
    ],
    process: [{ runtime: "process" }, `${step("'process'")}; ${handler}`],
    routes: [{ routes: [{ path: "/a", file: "index.js" }], independent: true }, `${step("'routes'")}; ${handler}`],
    worker: [
      { type: "cloudflare", group: "app", env: { OPEN: "true" }, jsonEnv: ["OPEN"] },
      `${step("'worker ' + typeof env.OPEN")}; ${handler}`
    ]
  } as const
  const files = Object.entries(functions).flatMap(([name, [settings, code]]) => [
    [`fns/${name}/function.json`, JSON.stringify({ sql: { DB: "shop" }, ...settings })],
    [`fns/${name}/index.js`, code]
  ])
  await deploy(site.write("shop", {
    "shoal.json": JSON.stringify({ name: "shop", functions: ["fns/*"] }),
    "fns/worker/migrations/1_runs.sql": table["migrations/1_runs.sql"],
    ...Object.fromEntries(files)
  }))
  expect((await runsOf("sql.shop")).toSorted()).toEqual([
    "common",
    "flows function",
    "process",
    "routes",
    "worker boolean"
  ])
})

it("runs in shoal dev, which prints its output", async () => {
  const folder = write("dev", `${record("'dev'")}; console.log("seeded in", env.edition)`, { secrets: [] })
  const dev = Spawned.start(["dev", "--port=0", "--nodes=1", folder], { entry: Spawned.realEntry })
  try {
    expect((await dev.until(/seeded in (\w+)/))[1]).toBe("dev")
  } finally {
    dev.child.kill("SIGTERM")
    await dev.ended
  }
})
