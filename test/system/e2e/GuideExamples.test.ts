/** Runs the examples in the guides to routes, runtimes, groups and operations, each on one node. */
import { afterEach, beforeEach, expect, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Path from "node:path"
import { promisify } from "node:util"
import { blockOf } from "../../docs/CodeBlocks.ts"
import * as Project from "../../platform/bundler/Project.ts"
import * as Installed from "../../tools/Installed.ts"
import { ended, LocalCluster } from "./LocalCluster.ts"

const routes = "docs/functions/routes.md"
const runtimes = "docs/functions/runtimes.md"
const groups = "docs/functions/groups.md"
const hello = `export default () => new Response("Hello")`

let cluster: LocalCluster
beforeEach(async () => void (cluster = await LocalCluster.empty()))
afterEach(() => cluster.stop())

const project = (): string => Path.join(cluster.folder, "project")

const start = async (files: Record<string, string>): Promise<void> => {
  Project.write(project(), files)
  await cluster.add("n1")
  await cluster.settled(1)
}

/** Runs commands in the project, with the test's node in place of the default address. */
const sh = async (commands: string): Promise<string> => {
  const server = cluster.nodes[0]?.http ?? ""
  const script = `shoal() { "$NODE" "$CLI" "$@"; }\n${commands.replaceAll("http://127.0.0.1:8080", server)}`
  const env = { PATH: process.env["PATH"], NODE: process.execPath, CLI: Installed.get().bin, SHOAL_SERVER: server }
  return (await promisify(execFile)("sh", ["-ec", script], { cwd: project(), env })).stdout
}

const get = async (path: string): Promise<string> => (await cluster.node("n1").call(`/function/${path}`)).body

const handlers = (names: ReadonlyArray<string>): Record<string, string> =>
  Object.fromEntries(names.map((name) => [`${name}.js`, blockOf(routes, `// ${name}.js`)]))

const flagsOf = (commands: string): ReadonlyArray<string> => /^shoal up (.*)/m.exec(commands)?.[1]?.split(" ") ?? []

it("stores a to-do, and then adds static files and a scheduled cleanup", async () => {
  const json = blockOf(routes, "/todos/:id")
  await start({ "function.json": json, ...handlers(["todos"]) })
  await sh(blockOf(routes, "Buy milk"))
  expect(await get("api/todos/1")).toBe("Buy milk")

  const config = { ...JSON.parse(json), ...JSON.parse(blockOf(routes, `"static"`)) }
  config.routes.push(JSON.parse(blockOf(routes, `"schedule"`)))
  Project.write(project(), {
    "function.json": JSON.stringify(config),
    "public/index.html": "To-dos",
    ...handlers(["cleanup"])
  })
  await sh("shoal deploy . --name api")
  expect(await get("api/")).toBe("To-dos")
  expect(await get("api/todos")).toBe(`[{"name":"1"}]`)
  await sh("shoal schedules run api")
  await expect.poll(() => get("api/todos")).toBe("[]")
  expect(await sh(blockOf("docs/operations/job-queue.md", "shoal doctor"))).toContain("api")
})

it("passes a path parameter to each type of handler", async () => {
  const types = ["node", "vercel", "lambda", "netlify"]
  await start({ "function.json": blockOf(routes, "/node/:name"), ...handlers(types) })
  await sh("shoal deploy . --name types")
  for (const type of types) expect(await get(`types/${type}/Ada`), type).toBe("Hello, Ada")
})

it("deploys to each runtime, and then leaves", async () => {
  await start({
    "hello.js": hello,
    "shop/package.json": blockOf(runtimes, `"scripts"`),
    "shop/server.js": blockOf(runtimes, "// server.js"),
    "site/index.html": "Hello"
  })
  await sh(blockOf(runtimes, "--runtime process"))
  for (const name of ["hello", "shop", "site"]) expect(await get(`${name}/`), name).toBe("Hello")
  expect(await sh(blockOf("docs/operations/staying-warm.md", "shoal leave"))).toContain("n1")
  await ended(cluster.node("n1"))
})

it("keeps the state of grouped functions apart", async () => {
  await start({ "function.json": blockOf(groups, `"group"`), "index.js": blockOf(groups, "let calls") })
  await sh("shoal deploy . --name cart; shoal deploy . --name orders")
  expect(await sh("shoal functions cart")).toContain("shop")
  expect(await get("cart")).toBe(`{"calls":1}`)
  expect(await get("cart")).toBe(`{"calls":2}`)
  expect(await get("orders")).toBe(`{"calls":1}`)
})

it("starts a node with a key, a release source and an upgrade driver", async () => {
  Project.write(project(), { "releases/.keep": "" })
  const security = blockOf("docs/operations/security.md", "key generate")
  await sh(security.slice(0, security.indexOf("shoal up")))
  const args = [
    security.replaceAll("cluster.key", Path.join(project(), "cluster.key")),
    blockOf("docs/operations/release-sources.md", "shoal up --releases").replace("/srv", project()),
    blockOf("docs/operations/upgrade-drivers.md", "shoal up --infrastructure")
  ].flatMap(flagsOf)
  const node = await cluster.add("n1", { args })
  await expect.poll(async () => (await node.call("/readyz")).status).toBe(200)
  expect((await fetch(`${node.http}/system/status`)).status).toBe(403)
  expect(await sh("shoal status --key-file cluster.key")).toContain("n1")
})
