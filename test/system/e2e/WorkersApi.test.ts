/** Runs one table of programs on workerd, and as handlers on a real node and in a bundled test. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "@effect/vitest"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Net from "node:net"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import { build } from "rolldown"
import { TestFunctions } from "shoal/testing"
import * as Corpus from "../packages/Corpus.ts"
import * as Site from "./Site.ts"
import * as Table from "./workers-api/Table.ts"

const variables = { NAME: "ada", DIGITS: "5", SIGNUPS: false, LIMIT: 5, NESTED: { a: [1] } }
const reported = (value: object) => ({ status: 200, "content-type": "application/json", body: JSON.stringify(value) })
const rejected = reported({ thrown: "TypeError" })
const redirected = reported({ result: { method: "GET", url: "/echo", body: "" } })

/** Shoal's results for the differences that `docs/reference/cloudflare.md` lists. */
const differences: Table.Results = {
  "fetch: 302 after POST": redirected,
  "fetch: 303 after PUT": redirected,
  "fetch: 407": rejected,
  "Response: JSON of undefined": rejected,
  "extensions: iterated UTF-8 header": reported({ result: [["a", Buffer.from("日本").toString("latin1")]] }),
  // `shoal init` chooses workerd for these.
  "fetch: TRACE": rejected,
  "globals: WebSocketPair": reported({ result: "undefined" }),
  "globals: HTMLRewriter": reported({ result: "undefined" }),
  "extensions: readAtLeast": rejected,
  "crypto: MD5": reported({ thrown: "NotSupportedError" }),
  "crypto: timingSafeEqual": rejected
}

const pick = (results: Table.Results, names: ReadonlyArray<string>): Table.Results =>
  Object.fromEntries(names.map((name) => [name, results[name]]))

let site: Site.Site
let origin: Awaited<ReturnType<typeof Table.startOrigin>>
let code: Readonly<Record<"edge" | "worker", string>>
let onWorkerd: Table.Results
let expected: Table.Results

const runOnWorkerd = async (cwd: string): Promise<Table.Results> => {
  Fs.writeFileSync(Path.join(cwd, "bundle.js"), code.worker)
  const child = spawn(process.execPath, ["miniflare.js", "bundle.js", JSON.stringify(variables)], { cwd })
  const errors = text(child.stderr)
  const failed = once(child, "exit").then(async () => Promise.reject(new Error(await errors)))
  const [url] = await Promise.race([once(child.stdout, "data"), failed])
  return Table.run(Table.overHttp(String(url).trim()), origin.url).finally(() => child.stdin.end())
}

beforeAll(async () => {
  const source = Path.join(import.meta.dirname, "workers-api")
  const cwd = Path.dirname(Corpus.install(source))
  Fs.cpSync(source, cwd, { recursive: true })
  const bundle = async (input: string) =>
    (await build({ cwd, input, external: ["cloudflare:workers"], write: false })).output[0].code
  code = { edge: await bundle("edge.js"), worker: await bundle("worker.js") }
  origin = await Table.startOrigin()
  site = await Site.start(1)
  onWorkerd = await runOnWorkerd(cwd)
  expected = { ...onWorkerd, ...differences }
}, 300_000)
afterAll(async () => {
  origin?.close()
  await site?.cluster.stop()
})

const writeWorker = (name: string, settings: object): string => {
  const entries = Object.entries(variables)
  const worker = {
    type: "cloudflare",
    routes: [{ path: "/*", file: "index.js" }],
    kv: ["KV"],
    env: Object.fromEntries(
      entries.map(([key, value]) => [key, typeof value === "string" ? value : JSON.stringify(value)])
    ),
    jsonEnv: entries.flatMap(([key, value]) => typeof value === "string" ? [] : [key])
  }
  return site.write(name, { "function.json": JSON.stringify({ ...worker, ...settings }), "index.js": code.worker })
}

const runOnNode = async (directory: string, names?: ReadonlyArray<string>): Promise<Table.Results> => {
  await site.run("deploy", directory)
  return Table.run(
    Table.overHttp(`${site.cluster.node("n1").http}/function/${Path.basename(directory)}`),
    origin.url,
    names
  )
}

it("gets a response from workerd for every program, and lists only real differences", () => {
  expect(Object.keys(onWorkerd).length).toBeGreaterThan(200)
  expect(Object.entries(onWorkerd).filter(([, result]) => Object(result).status === undefined)).toEqual([])
  expect(onWorkerd["Hono: false"]).toMatchObject({ body: "closed" })
  for (const [name, result] of Object.entries(differences)) expect(onWorkerd[name], name).not.toEqual(result)
})

it("runs a Worker as workerd does", async () => {
  expect(await runOnNode(writeWorker("worker", {}))).toEqual(expected)
})

it("runs a Worker in a group, whose other members keep Node's globals", async () => {
  const plain = `export default () => {
    try {
      return new Response("", { status: 204 })
    } catch {
      return Response.json([navigator.userAgent.split("/")[0], process.pid])
    }
  }`
  await site.run("deploy", site.write("neighbor", { "function.json": `{ "group": "g" }`, "index.js": plain }))
  expect(await runOnNode(writeWorker("grouped", { group: "g" }))).toEqual(expected)

  const node = site.cluster.node("n1")
  expect(await node.json("/function/neighbor")).toEqual(["Node.js", await node.json("/function/grouped?pid")])
})

it("runs a Worker in a bundled test", async () => {
  await using functions = await TestFunctions.start(writeWorker("tested", {}), {
    bundle: true,
    silent: true,
    // A mock gets the whole body, so only its headers show whether it was sent with a length.
    fetch: (request) =>
      fetch(request, request.headers.has("content-length") ? {} : { body: request.body, duplex: "half" })
  })
  expect(await Table.run(Table.overFetch((query, init) => functions.fetch(`tested${query}`, init)), origin.url))
    .toEqual(expected)
  expect(navigator.userAgent).toMatch(/^Node/)
})

it("hides the machine's variables from a Worker in a process, whatever level its file names", async () => {
  const settings = { type: "cloudflare", emulation: 2, runtime: "process", env: { NAME: "ada" } }
  const directory = site.write("process", {
    "function.json": JSON.stringify({ ...settings, routes: [{ path: "/*", file: "index.js" }] }),
    "index.js": `import { env } from "cloudflare:workers"
    addEventListener("fetch", (event) => event.respondWith(Response.json([env.NAME, NAME, typeof env.PATH, typeof PATH])))`
  })
  await site.run("deploy", directory)
  expect(await site.cluster.node("n1").json("/function/process")).toEqual(["ada", "ada", "undefined", "undefined"])
})

it("lets pg connect from a Worker, while other libraries detect Cloudflare", async () => {
  const server = Net.createServer((socket) => socket.destroy())
  await once(server.listen(0, "127.0.0.1"), "listening")
  onTestFinished(() => void server.close())
  const directory = site.write("postgres", {
    "function.json": JSON.stringify({ type: "cloudflare", routes: [{ path: "/*", file: "index.js" }] }),
    "index.js": `import pg from "pg"
    export default { async fetch() {
      await new pg.Client({ host: "127.0.0.1", port: ${Object(server.address()).port} }).connect().catch(() => {})
      return Response.json(navigator.userAgent)
    } }`
  })
  Fs.symlinkSync(Path.join(import.meta.dirname, "../../../node_modules"), Path.join(directory, "node_modules"))
  await site.run("deploy", directory)
  const [agent] = await Promise.all([site.cluster.node("n1").json("/function/postgres"), once(server, "connection")])
  expect(agent).toBe("Cloudflare-Workers")
})

it("runs Vercel's edge functions with the same requests, responses and streams", async () => {
  const settings = JSON.stringify({ type: "vercel", routes: [{ path: "/*", file: "index.js" }] })
  const results = await runOnNode(site.write("edge", { "function.json": settings, "index.js": code.edge }))
  expect(Object.keys(results).length).toBeGreaterThan(100)
  expect(results).toEqual(pick(expected, Object.keys(results)))
})

it("rejects the same requests of a plain handler on a node and in a bundled test", async () => {
  const directory = site.write("plain", { "function.json": "{}", "index.js": code.edge })
  const names = [
    "shorter body",
    "Expect",
    "Transfer-Encoding",
    "Keep-Alive",
    "Upgrade",
    "invalid length",
    "forwarded body"
  ]
    .map((name) => `fetch: ${name}`).concat("Response: empty 204")
  const strict = Object.fromEntries(names.map((name) => [name, rejected]))
  expect(await runOnNode(directory, names)).toEqual(strict)

  await using functions = await TestFunctions.start(directory, { bundle: true, fetch: () => Response.json("sent") })
  const send = Table.overFetch((query, init) => functions.fetch(`plain${query}`, init))
  expect(await Table.run(send, origin.url, names)).toEqual(strict)
})
