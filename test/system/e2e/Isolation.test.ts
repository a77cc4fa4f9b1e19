/** Runs the same attempts from every kind of function, on a node with isolation and on one without. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Dgram from "node:dgram"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import * as TlsServer from "../../tools/TlsServer.ts"
import { LocalCluster, type Node, shoal, waitUntil } from "./LocalCluster.ts"

const key = Buffer.alloc(32, 5).toString("base64")
const attempts = Fs.readFileSync(Path.join(import.meta.dirname, "isolation/attempts.cjs"), "utf8")
const allowed = ["read a read-only grant", "use its own /tmp", "run a system program"]
const kinds = ["handler", "app", "script", "command", "release", "background", "run"]

const serve =
  `require("node:http").createServer((_, response) => response.end("ok")).listen(process.env.PORT, "127.0.0.1")`
const recordThen = (next: string) => `require("./attempts.cjs").record(process.argv[2] ?? "app").then(() => ${next})`
const handler = (kind: string) => ({
  "attempts.cjs": attempts,
  "index.mjs": `import { record } from "./attempts.cjs"
    export default async () => new Response(await record("${kind}") ?? "ok")`,
  "function.json": { runtime: "worker" }
})
const app = (settings: object, more = {}) => ({
  "attempts.cjs": attempts,
  "server.cjs": recordThen(serve),
  "once.cjs": recordThen("{}"),
  "function.json": { runtime: "process", files: ["*.cjs"], health: "/", ...settings },
  ...more
})

const projects = {
  handler: handler("handler"),
  neighbor: handler("neighbor"),
  app: app({}, { "package.json": { main: "server.cjs" } }),
  script: app({}, { "package.json": { scripts: { start: "true && node server.cjs script" } } }),
  command: app({
    command: ["node", "server.cjs", "command"],
    release: "node once.cjs release",
    processes: { worker: "node server.cjs background" }
  })
}

const victim = {
  "victim.cjs": `require("node:fs").writeFileSync(process.env.TEMPORARY, "")
    require("node:fs").rmSync(process.env.SOCKET, { force: true })
    require("node:net").createServer((socket) => socket.destroy()).listen(process.env.SOCKET, () => ${serve})`,
  "function.json": { command: ["node", "victim.cjs"], files: ["*.cjs"], health: "/", secrets: ["PASSWORD"] }
}

const descendantsOf = (pid: number): Array<number> =>
  Fs.globSync(`/proc/${pid}/task/*/children`).flatMap((file) => Fs.readFileSync(file, "utf8").match(/\d+/g) ?? [])
    .flatMap((child) => [Number(child), ...descendantsOf(Number(child))])

const start = async (isIsolated: boolean) => {
  // A sandbox must hold even if the node is root.
  const cluster = await LocalCluster.empty({ env: { SHOAL_DEV: "1" }, privileged: true })
  clusters.push(cluster)
  const at = (path: string) => Path.join(cluster.folder, path)
  const write = (directory: string, files: object) => {
    Fs.mkdirSync(at(directory), { recursive: true })
    for (const [name, text] of Object.entries(files)) {
      const content = typeof text === "string" || Buffer.isBuffer(text) ? text : JSON.stringify(text)
      Fs.writeFileSync(at(`${directory}/${name}`), content, { mode: 0o600 })
    }
    return at(directory)
  }
  for (const directory of ["private", "read-only", "writable", "credentials", "keys"]) write(directory, { file: key })
  const grants = Object.keys(projects).flatMap((name) => [`${name}=${at("read-only")}`, `${name}=${at("writable")}:rw`])
  const isolation = { SHOAL_ISOLATION: "required", SHOAL_GRANT: [...grants, `victim=${at("private")}:rw`].join() }
  const env = { SHOAL_KEY_FILE: at("keys/file"), CREDENTIALS_DIRECTORY: at("credentials"), ...isIsolated && isolation }
  const node = await cluster.add("n1", { env, args: isIsolated ? [] : ["--admin-auth=off"] })
  if (!isIsolated) write("n1", { "admin-token": "left by an earlier run" })
  const cli = async (command: string, ...args: ReadonlyArray<string>) => {
    const run = await shoal([command, "--server", node.http, ...args], { env: { SHOAL_KEY: key } })
    assert.strictEqual(run.code, 0, run.stderr + run.stdout)
    return run.stdout
  }
  const deploy = (
    all: Record<string, { "function.json": object; [file: string]: unknown }>,
    variables: Record<string, string> = {}
  ) =>
    cli(
      "deploy",
      ...Object.entries(all).map(([name, files]) =>
        write(`projects/${name}`, { ...files, "function.json": { name, ...files["function.json"] } })
      ),
      ...Object.entries(variables).flatMap(([name, value]) => ["--env", `${name}=${value}`])
    )
  return { at, cli, cluster, deploy, node }
}

type Site = Awaited<ReturnType<typeof start>>

const runAttempts = async ({ at, cli, cluster, deploy, node }: Site): Promise<void> => {
  const temporary = `/tmp/${Path.basename(cluster.folder)}.victim`
  const headers = {
    authorization: `Bearer ${(await shoal(["key", "token", "--key-file", at("keys/file")])).stdout.trim()}`
  }
  await waitUntil(
    "the secret is set",
    async () =>
      (await node.call("/system/secrets/PASSWORD", { method: "PUT", headers, body: `{"value":"hunter2"}` })).status ===
      200
  )
  try {
    await deploy({ victim }, { TEMPORARY: temporary, SOCKET: at("private/victim.sock") })
    assert.strictEqual((await node.call("/function/victim")).body, "ok")
    const isVictim = (pid: number) => /^[^\0]*node\0victim/.test(Fs.readFileSync(`/proc/${pid}/cmdline`, "utf8"))
    const targets = {
      dataDir: node.dataDir,
      keyFile: at("keys/file"),
      credential: at("credentials/file"),
      node: node.process.pid,
      victim: descendantsOf(node.process.pid ?? 0).find(isVictim),
      code: Fs.globSync(at("n1/folders/*/victim.cjs"))[0],
      sockets: Fs.globSync(at("shoal-executor-*"))[0],
      temporary,
      private: at("private"),
      readOnly: at("read-only"),
      writable: at("writable")
    }
    assert.notInclude(Object.values(targets), undefined, JSON.stringify(targets))
    await deploy(projects, { TARGETS: JSON.stringify(targets) })
    for (const name of Object.keys(projects)) assert.strictEqual((await node.call(`/function/${name}`)).body, "ok")
    await cli("run", "command", "--", "node", "once.cjs", "run")
    await waitUntil("the background process has run", () => Fs.existsSync(at("writable/background.json")))
  } finally {
    Fs.rmSync(temporary, { force: true })
  }
}

const recorded = ({ at }: Site, kind: string): { results: Record<string, boolean>; host: string } =>
  JSON.parse(Fs.readFileSync(at(`writable/${kind}.json`), "utf8"))

const clusters: Array<LocalCluster> = []
afterAll(() => Promise.all(clusters.map((cluster) => cluster.stop())))

describe.runIf(process.platform === "linux")("--isolation required", () => {
  let open: Site
  let isolated: Site
  beforeAll(async () => {
    ;[open, isolated] = await Promise.all([start(false), start(true)])
    await Promise.all([open, isolated].map(runAttempts))
  })

  it.each(kinds)("confines the %s, which can reach everything without isolation", (kind) => {
    const [without, within] = [recorded(open, kind).results, recorded(isolated, kind).results]
    assert.deepStrictEqual(Object.keys(without).filter((name) => !without[name]), [])
    assert.deepStrictEqual(Object.keys(without).filter((name) => within[name] !== false), allowed)
    assert.deepStrictEqual(allowed.filter((name) => !within[name]), [])
  })

  it("gives the handlers of different functions separate processes", () => {
    assert.strictEqual(recorded(open, "handler").host, recorded(open, "neighbor").host)
    assert.notStrictEqual(recorded(isolated, "handler").host, recorded(isolated, "neighbor").host)
  })

  it.effect("runs a native add-on, a Python server, DNS lookups and outgoing TLS", () =>
    Effect.gen(function*() {
      const origin = yield* TlsServer.make((_, response) => response.end("secure"))
      yield* Effect.promise(() => checkOrdinaryWork(isolated, origin))
    }))

  it("outlives a handler that forges messages, and attributes its lines to it", async () => {
    const forger = `import { writeSync } from "node:fs"
      import { parentPort } from "node:worker_threads"
      const line = { at: 1e18, dropped: 0, level: "info", text: "forged", name: "victim" }
      export default (request) => {
        if (request.url.endsWith("garbage")) {
          for (let left = 1 << 20; left > 0;) try { left -= writeSync(3, "x".repeat(65536)) } catch {}
          return new Response("sent garbage")
        }
        parentPort.postMessage({ _tag: "Line", line: { ...line, level: "nonsense" } })
        for (const message of [null, { _tag: "Line", id: 1 }, { _tag: "Line", id: 1, line }]) {
          writeSync(3, JSON.stringify(message) + "\\n")
        }
        return new Response("sent")
      }`
    await isolated.deploy({ forger: { "index.mjs": forger, "function.json": { runtime: "worker" } } })
    assert.strictEqual((await isolated.node.call("/function/forger")).body, "sent")
    assert.include(await isolated.cli("logs", "forger"), "forged")
    assert.strictEqual((await isolated.node.call("/function/forger/garbage")).body, "sent garbage")
    assert.notInclude(await isolated.cli("logs", "victim"), "forged")
    assert.strictEqual((await isolated.node.call("/function/victim")).body, "ok")
  })

  it("warns in `shoal doctor` when a node without isolation joins", async () => {
    const findingOn = async ({ http }: Node) => {
      const { stdout } = await shoal(["doctor", "--json", "--server", http], { env: { SHOAL_KEY: key } })
      return (JSON.parse(stdout) as Schemas.Checkup).findings.find(({ check }) => check === "isolation")
    }
    assert.deepInclude(await findingOn(isolated.node), { text: "functions are isolated on n1", remedy: null })
    const other = await isolated.cluster.add("n2", { env: { SHOAL_KEY: key } })
    const finding = await waitUntil("n2 has examined n1", () => findingOn(other))
    assert.match(finding.text, /not isolated on n2: .* isolation on n1/)
    assert.isTrue(finding.isWell)
  })
})

const checkOrdinaryWork = async ({ deploy, node }: Site, origin: string): Promise<void> => {
  await using dns = Dgram.createSocket("udp4").bind(0, "127.0.0.1")
  await once(dns, "listening")
  dns.on("message", (query, { address, port }) => {
    const question = query.subarray(12, query.indexOf(0, 12) + 5)
    const [header, answer] = ["81800001000100000000", "c00c000100010000003c0004c0000207"]
    dns.send([query.subarray(0, 2), Buffer.from(header, "hex"), question, Buffer.from(answer, "hex")], port, address)
  })
  const [addon = ""] = Fs.globSync(Path.join(import.meta.dirname, "../../../node_modules/@oxc-resolver/*-gnu/*.node"))
  const client = `const Dns = require("node:dns/promises"), Fs = require("node:fs")
    require("node:http").createServer(async (_, response) => {
      const resolver = new Dns.Resolver()
      resolver.setServers(["127.0.0.1:${dns.address().port}"])
      const [secure] = await require("node:events").once(
        require("node:https").get("${origin}", { ca: Fs.readFileSync("ca.pem") }), "response")
      response.end(JSON.stringify({
        addon: typeof require(process.cwd() + "/addon.node").ResolverFactory,
        hosts: (await Dns.lookup("localhost", 4)).address,
        servers: Dns.getServers(),
        dns: await resolver.resolve4("shop.test"),
        tls: await require("node:stream/consumers").text(secure)
      }))
    }).listen(process.env.PORT, "127.0.0.1")`
  await deploy({
    client: {
      "client.cjs": client,
      "addon.node": Fs.readFileSync(addon),
      "ca.pem": Fs.readFileSync(TlsServer.certFile),
      "function.json": { command: ["node", "client.cjs"], files: ["client.cjs", "addon.node", "ca.pem"] }
    },
    python: {
      "page.txt": "from Python",
      "function.json": { command: "/usr/bin/python3 -m http.server --bind $HOST $PORT", files: ["page.txt"] }
    }
  })
  assert.deepStrictEqual(JSON.parse((await node.call("/function/client")).body), {
    addon: "function",
    hosts: "127.0.0.1",
    servers: (await import("node:dns")).getServers(),
    dns: ["192.0.2.7"],
    tls: "secure"
  })
  assert.strictEqual((await node.call("/function/python/page.txt")).body, "from Python")
}
