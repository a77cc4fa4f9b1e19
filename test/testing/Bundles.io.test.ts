import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import { execFile } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import * as Os from "node:os"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import { promisify } from "node:util"
import { gzipSync } from "node:zlib"
import { TestFunctions } from "shoal/testing"
import * as Project from "../bundler/Project.ts"
import * as Bundles from "../conformance/Bundles.ts"
import * as Platform from "../conformance/Platform.ts"

const root = Fs.mkdtempSync(Path.join(Os.tmpdir(), "bundles-"))
afterAll(() => Fs.rmSync(root, { recursive: true }))

const write = (name: string, files: Record<string, string>): string => {
  Project.write(Path.join(root, name), files)
  return Path.join(root, name)
}
const start = (path: string, options?: TestFunctions.Options) =>
  TestFunctions.start(path, { bundle: true, silent: true, ...options })
const read = async (functions: TestFunctions.Harness, path: string) => (await functions.fetch(path)).text()

describe("a bundled project", () => {
  let functions: TestFunctions.Harness
  beforeAll(async () => void (functions = await start(write("shop", Bundles.files), { env: Bundles.secrets })))
  afterAll(() => functions?.close())

  Bundles.suite({
    isNode: false,
    fetch: (path, init) => functions.fetch(path, init),
    visit: (name, path, headers = {}) => functions.fetch(`https://${name}.site.test${path}`, { headers }),
    log: async (name) => functions.logs({ function: name }).map((line) => line.text).join()
  })
})

describe("bundled Effect functions", () => {
  let functions: TestFunctions.Harness
  beforeAll(async () => void (functions = await start(Platform.project)))
  afterAll(() => functions?.close())

  Platform.suite({
    fetch: (path, init) => functions.fetch(path, init),
    enqueue: (name, body) => functions.enqueue(name, body),
    job: async (id) => functions.jobs({ id }).map((job) => job.isCancelled ? { ...job, state: "cancelled" } : job)[0],
    logs: async (callId) => functions.logs({ callId }),
    restart: (name) => functions.restart(name),
    sleep: (ms) => functions.advance(ms)
  })
})

describe("the option bundle", () => {
  it("gives each instance new modules, follows edits, and leaves nothing behind", async () => {
    const code = (step: number) => `let calls = 0
      process.on("SIGTERM", () => {})
      globalThis.Headers = class extends Headers {}
      Object.defineProperty(globalThis, "Response", { value: class extends Response {} })
      Object.defineProperty(globalThis, "step", { value: ${step} })
      Reflect.defineProperty(globalThis, "reflected", { value: 1 })
      Object.defineProperties(globalThis, { lazy: { get: () => 1 }, crypto: { value: {} } })
      Object.defineProperty(globalThis, Symbol.for("undici.globalDispatcher.1"), { value: {} })
      globalThis.WebSocket = class {}
      process.env = { ...process.env, STEP: step }
      export default () => Response.json([calls += process.env.STEP, globalThis.total = (globalThis.total ?? 0) + 1, process.cwd()])`
    const observe = () => [
      process.listenerCount("SIGTERM"),
      Headers,
      Response,
      Object.defineProperty,
      fetch,
      Fs.readFileSync,
      Object.getPrototypeOf(globalThis),
      process.env,
      crypto,
      WebSocket,
      Reflect.get(globalThis, Symbol.for("undici.globalDispatcher.1")),
      ["total", "reflected", "lazy"].some((name) => name in globalThis)
    ]
    const before = observe()

    for (const step of [1, 20]) {
      const functions = await start(write("counter", { "index.js": code(step) }))
      await functions.fetch("counter")
      expect(await read(functions, "counter")).toContain(`[${2 * step},2,`)
      await functions.restart("counter")
      const [calls, total, directory] = JSON.parse(await read(functions, "counter"))
      expect([calls, total, Headers, Fs.existsSync(directory)]).toEqual([step, 1, before[1], true])
      await functions.close()
      expect(Fs.existsSync(directory)).toBe(false)
    }
    observe().forEach((value, at) => expect(value).toBe(before[at]))
  })

  it("says why a function cannot run, and lets the test replace it", async () => {
    const path = write("mixed", {
      "shoal.json": `{ "name": "mixed", "functions": ["fns/*"] }`,
      "fns/broken/index.ts": `\nimport v from "./missing"; export default v`,
      "fns/exits/index.ts": "process.exit(3); export default () => {}",
      "fns/python/function.json": `{ "command": "python3 app.py" }`
    })
    await expect(start(path)).rejects.toThrow(/index\.ts:2.*missing.*broken could not be bundled/s)
    await expect(start(Path.join(root, "absent"))).rejects.toThrow(/absent/)

    const warn = vi.spyOn(console, "warn").mockImplementation(() => {})
    onTestFinished(() => warn.mockRestore())
    const handlers = { broken: () => new Response("replaced") }
    await (await start(path, { handlers, env: { TYPO: "1" }, silent: false })).close()
    expect(warn.mock.calls.join()).toContain("no function receives TYPO")

    await using functions = await start(path, { handlers })
    expect(await read(functions, "broken")).toBe("replaced")
    expect(await read(functions, "exits")).toContain("process.exit(3)")
    expect(await read(functions, "python")).toMatch(/does not support.*command/)
  })

  it("is suggested when a module does not load without it", async () => {
    await using functions = await start(write("shop", Bundles.files), { bundle: false })
    expect(await read(functions, "routed")).toMatch(/routes.*bundle: true/)
    expect(await read(functions, "alias")).toMatch(/@lib\/v.*bundle: true/)
  })
})

it("lets a test send the headers that a function cannot", async () => {
  const index = `export default ({ headers }) => new Response(headers.get("sec-fetch-mode"))`
  await using functions = await start(write("client", { "function.json": "{}", "index.js": index }))
  const headers = { "content-length": "9", "sec-fetch-mode": "navigate", upgrade: "h2c" }
  const response = await functions.fetch("client", { method: "POST", headers, body: "a" })
  expect(await response.text()).toBe("navigate")
})

describe("a bundled function's stream", () => {
  const path = write("stream", {
    "function.json": `{ "limits": { "timeoutMs": 5000 } }`,
    "index.js": `const later = {
        "/end": (controller) => controller.close(),
        "/fail": (controller) => controller.error(new Error("broken")),
        "/hang": () => console.log("later")
      }
      export default async (request) => {
        const { pathname, searchParams } = new URL(request.url)
        if (pathname === "/read") {
          const response = await fetch(new URL(searchParams.get("url"), process.env.SHOAL_SERVER))
          return new Response(await response.text().catch((error) => error.message))
        }
        return new Response(new ReadableStream({
          start(controller) {
            controller.enqueue(Buffer.from("a"))
            setTimeout(later[pathname], 1000, controller)
          }
        }))
      }`
  })

  it("fails the test's read if it is cut off", async () => {
    await using functions = await start(path)
    expect(await read(functions, "stream/end")).toBe("a")
    await expect(read(functions, "stream/fail")).rejects.toThrow("cut short: handler-error")
    await expect(read(functions, "stream/hang")).rejects.toThrow("cut short: timeout")
  })

  it("fails a function's read if it is cut off", async () => {
    const reset = Object.assign(new Error("reset"), { code: "ECONNRESET" })
    const fetch = () =>
      new Response(new ReadableStream({ start: (controller) => void setTimeout(() => controller.error(reset), 1000) }))
    await using functions = await start(path, { fetch })
    expect(await read(functions, "stream/read?url=/function/stream/end")).toBe("a")
    expect(await read(functions, "stream/read?url=/function/stream/fail")).toBe("terminated")
    expect(await read(functions, "stream/read?url=https://api.example.test")).toBe("terminated")
  })

  it("does not move the clock while the test is not reading", async () => {
    await using functions = await start(path)
    await (await functions.fetch("stream/hang")).body?.getReader().read()
    await new Promise((resolve) => setTimeout(resolve, 200))
    expect(functions.logs()).toEqual([])
  })
})

it.each([
  `globalThis.fetch = async () => new Response("stub")`,
  `new Headers().has("a")
  class ProxyAgent { constructor(url) { new URL(url) } }
  for (const version of [1, 2]) globalThis[Symbol.for("undici.globalDispatcher." + version)] = new ProxyAgent("http://a")`
])("runs a bundled test after the setup %#", async (setup) => {
  const index = `export default () => fetch("https://api.example.test")`
  const path = write("patched", { "function.json": "{}", "index.js": index })
  const program = `${setup}
    const { TestFunctions } = await import("shoal/testing")
    const functions = await TestFunctions.start(process.argv[1], { bundle: true, fetch: () => new Response("mock") })
    console.log(await (await functions.fetch("patched")).text())
    await functions.close()`
  const flags = ["--input-type=module", "--eval", program, path]
  const { stdout } = await promisify(execFile)(process.execPath, flags, { cwd: import.meta.dirname })
  expect(stdout).toBe("mock\n")
})

describe("a bundled function's request", () => {
  const server = Http.createServer((request, response) => {
    received.push(request.url)
    response.setHeader("content-encoding", "gzip").end(gzipSync("real"))
  })
  const received: Array<unknown> = []
  let host = ""
  const path = write("out", {
    "function.json": `{ "env": { "DATABASE": "" } }`,
    "index.js": `import http from "node:http"
      import https from "node:https"
      import http2 from "node:http2"
      import net from "node:net"
      import tls from "node:tls"
      import { once } from "node:events"
      import { text } from "node:stream/consumers"
      const read = async (request) => text((await once(request, "response"))[0])
      const clients = {
        fetch: async (url) => (await fetch(url)).text(),
        longer: (url) =>
          fetch(url, { method: "POST", headers: { "content-length": "1" }, body: "ab", signal: AbortSignal.timeout(3000) })
            .then((response) => response.text()),
        http: (url) => read(http.get(url)),
        https: (url) => read(https.get(url.href.replace("http", "https"), { agent: new https.Agent() })),
        timeout: (url) => once(http.get(url, { timeout: 3000 }), "timeout").then(() => new Date().toISOString()),
        net: ({ hostname, port }) => text(net.connect(port, hostname).end("GET /raw HTTP/1.0\\r\\n\\r\\n")),
        named: ({ hostname, port }) => {
          const lookup = (_, __, done) => done(null, [{ address: hostname, family: 4 }])
          return text(net.connect({ host: "api.example.test", port, lookup }).end("GET /named HTTP/1.0\\r\\n\\r\\n"))
        },
        pooled: ({ origin }) => new Promise((onComplete, onError) => {
          const handler = { onComplete, onError, onConnect() {}, onHeaders() {}, onData() {} }
          globalThis[Symbol.for("undici.globalDispatcher.1")].dispatch({ origin, path: "/", method: "GET" }, handler)
        }),
        tls: ({ hostname, port }) => once(tls.connect(Number(port), hostname), "secureConnect"),
        http2: (url) => once(http2.connect(url), "connect"),
        agentless: (url) => read(http.get(url, { createConnection: net.connect }))
      }
      export default async (request) => {
        const [, client, host] = new URL(request.url).pathname.split("/")
        return new Response(await clients[client](new URL("http://" + host + "/a?b")).catch((error) => error.message))
      }`
  })
  beforeAll(async () => {
    await once(server.listen(0, "127.0.0.1"), "listening")
    host = `127.0.0.1:${(server.address() as AddressInfo).port}`
  })
  afterAll(() => void server.close())

  it.each(["fetch", "http", "https", "net", "tls", "http2", "agentless"])(
    "is stopped and reported with %s",
    async (client) => {
      const functions = await start(path)
      // This leaves a connection in the global agent's pool.
      await text((await once(Http.get(`http://${host}/own`), "response"))[0])
      const body = await read(functions, `out/${client}/${host}`)
      await expect(functions.close()).rejects.toThrow(`${host} was stopped`)
      expect([body, received.splice(0)]).toEqual([expect.stringContaining("was stopped"), ["/own"]])
    }
  )

  it.each(["fetch", "http", "https"])("reaches the mock with %s", async (client) => {
    await using functions = await start(path, { fetch: ({ url }) => new Response(url) })
    expect(await read(functions, `out/${client}/${host}`)).toBe(`${client.replace("fetch", "http")}://${host}/a?b`)
  })

  it("is stopped on a connection that the test's fetch has left in Undici's pool", async () => {
    const functions = await start(path)
    const dispatcher = Reflect.get(globalThis, Symbol.for("undici.globalDispatcher.1"))
    await (await fetch(`http://${host}/own`, { dispatcher })).text()
    const body = await read(functions, `out/pooled/${host}`)
    await expect(functions.close()).rejects.toThrow(`${host} was stopped`)
    expect([body, received.splice(0)]).toEqual([expect.stringContaining("was stopped"), ["/own"]])
  })

  it("is stopped if only a remote API's URL names its host", async () => {
    const functions = await start(path, { env: { DATABASE: "https://api.example.test/v1" } })
    await read(functions, `out/named/${host}`)
    await expect(functions.close()).rejects.toThrow(/api\.example\.test:\d+ was stopped/)
    expect(received).toEqual([])
  })

  it.each([["named", "db://api.example.test/a"], ["net", "http://user:key@127.0.0.1:9200"]])(
    "connects with %s to the host in %s",
    async (client, DATABASE) => {
      await using functions = await start(path, { env: { DATABASE } })
      expect(await read(functions, `out/${client}/${host}`)).toContain("200 OK")
      expect(received.splice(0)).toHaveLength(1)
    }
  )

  it("times out in virtual time", async () => {
    const slow = () => new Promise<Response>((done) => setTimeout(done, 60_000, new Response()))
    await using functions = await start(path, { fetch: slow })
    expect(await read(functions, `out/timeout/${host}`)).toBe("2030-01-01T00:00:03.000Z")
  })

  it("times out in virtual time if its body is longer than it declares, as on a node", async () => {
    await using functions = await start(path, { fetch: () => new Response("sent") })
    expect(await read(functions, `out/longer/${host}`)).toMatch(/timeout|fetch failed/)
  })

  it("reaches a real server if the test allows it", async () => {
    await using functions = await start(path, {
      fetch: (request) => fetch(request),
      env: { DATABASE: `db://${host}/a` }
    })
    for (const client of ["fetch", "http"]) expect(await read(functions, `out/${client}/${host}`)).toBe("real")
    expect(await read(functions, `out/net/${host}`)).toContain("200 OK")
    expect(received.splice(0)).toEqual(["/a?b", "/a?b", "/raw"])
  })
})
