import { describe, expect, it } from "@effect/vitest"
import { once } from "node:events"
import type * as Http from "node:http"
import type * as Manifest from "../../../../src/contract/Manifest.ts"
import type { Options } from "../../../../src/contract/options/Options.ts"
import * as Clock from "../../../../src/os/Clock.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const head = (...headers: Array<[string, string]>) => Fakes.bytesOf(JSON.stringify({ status: 200, headers }))
const piece = new Uint8Array(50_000)

/** `/echo` streams the request back, `/download/N/TYPE` sends N pieces, and `/hang` never responds. Other paths report
 * the declared and the actual length of the request. */
const handler: Fakes.Handler = ({ headers, url }, stream) => {
  const [, route, count, type] = url.split("/")
  let [received, left] = [0, Number(count)]
  if (route === "hang") return
  if (route === "download") {
    stream.head(head(["content-type", decodeURIComponent(type ?? "")]))
    stream.onWritable = () => {
      while (left-- > 0) if (!stream.write(piece)) return
      stream.end()
    }
    return stream.onWritable()
  }
  stream.onData = (chunk) => {
    if (route === "echo" && received === 0) stream.head(head())
    if (route === "echo") stream.write(Uint8Array.from(chunk))
    received += chunk.length
    stream.consumed(chunk.length)
  }
  stream.onEnd = () => {
    if (route === "echo") return stream.end()
    const declared = headers.find(([name]) => name === "content-length")?.[1]
    Fakes.reply(stream, `${declared} ${received}`, { headers: [["server", route === "wsgi" ? "gunicorn" : "other"]] })
  }
}

describe.each(["local", "forwarded"])("a slow client of a %s call", (route) => {
  const start = async (options: Options = {}, limits: Manifest.PartialLimits = {}, serve = handler) => {
    const manifest = Fakes.manifestOf("app", { timeoutMs: 1000, concurrency: 1, instances: 1, ...limits })
    const functions = [{
      ...manifest,
      options: { runtime: "process" as const, singleInstance: true as const, ...options }
    }]
    const nodes = await Nodes.simulate({ functions, handler: serve, count: 2 })
    nodes.network.conditions.bufferBytes = 10_000
    nodes.push()
    const node = route === "local" ? nodes.first : nodes.second
    const call = (path = "/") => Nodes.call(node, `/function/app${path}`)
    expect((await call()).headers["x-shoal-hops"]).toBe(route === "local" ? "0" : "1")
    const sleep = (ms: number) => Clock.sleep(nodes.clock, ms)
    const post = (path: string, headers: Http.OutgoingHttpHeaders = {}) => {
      const { promise, resolve } = Promise.withResolvers<Http.ClientRequest>()
      const response = Nodes.open(node, `/function/app${path}`, { method: "POST", headers, onRequest: resolve })
      return promise.then((request) => ({ request, response }))
    }
    /** Sends one piece of `bytes` each second, and stops early if there is a response. */
    const upload = async (pieces: number, bytes: number, headers: Http.OutgoingHttpHeaders, path = "/") => {
      const { request, response } = await post(path, headers)
      const began = nodes.clock.now()
      let isAnswered = false
      const answer = response.then(Nodes.read).then((answer) => {
        isAnswered = true
        return { ...answer, seconds: Math.round((nodes.clock.now() - began) / 1000) }
      })
      for (let at = 0; at < pieces && !isAnswered; at++) {
        if (bytes > 0 || at === 0) request.write(Buffer.alloc(bytes || 1))
        await sleep(1000)
      }
      request.end()
      return answer
    }
    /** Reads about 50 kB each second. */
    const download = async (path: string) => {
      const response = await Nodes.open(node, `/function/app${path}`)
      let bytes = 0
      for await (const chunk of response) await sleep((bytes += chunk.length) && chunk.length / 50)
      return bytes
    }
    /** Whether the only slot is free for another client. */
    const isFree = async () => {
      const began = nodes.clock.now()
      return (await call()).status === 200 && nodes.clock.now() - began < 100
    }
    return { ...nodes, call, download, isFree, node, post, sleep, upload }
  }

  it("uploads for longer than the timeout without occupying the instance", async () => {
    await using site = await start()
    const answer = site.upload(90, 1000, { "content-length": 90_000 })
    await site.sleep(5000)
    expect(await site.isFree()).toBe(true)
    expect(await answer).toMatchObject({ status: 200, text: "90000 90000" })
  })

  it("is not timed out without buffering either", async () => {
    await using site = await start({ buffering: "off" })
    const answer = site.upload(10, 1000, { "content-length": 10_000 })
    await site.sleep(3000)
    expect(await site.isFree()).toBe(false)
    expect(await answer).toMatchObject({ status: 200, text: "10000 10000" })
    const bytes = site.download("/download/18")
    await site.sleep(1000)
    expect(await site.isFree()).toBe(false)
    expect(await bytes).toBe(900_000)
  })

  it("does not extend the timeout of a function that hangs", async () => {
    await using site = await start()
    expect(await site.upload(5, 1000, { "content-length": 5000 }, "/hang")).toMatchObject({ status: 504, seconds: 5 })
  })

  it.each([["stalls", 0], ["trickles", 1]])("gets a 408 after a minute if its upload %s", async (_, bytes) => {
    await using site = await start()
    expect(await site.upload(200, bytes, { "content-length": 5000 })).toMatchObject({ status: 408, seconds: 60 })
    expect(await site.isFree()).toBe(true)
  })

  it("has the length of a chunked body declared to the app", async () => {
    await using site = await start()
    const form = { "content-type": "application/x-www-form-urlencoded" }
    expect((await site.upload(4, 1000, form)).text).toBe("4000 4000")
    expect((await site.upload(4, 1000, { "content-type": "application/json" })).text).toBe("4000 4000")
    expect((await site.upload(4, 1000, {})).text).toBe("undefined 4000")
    await site.call("/wsgi")
    expect((await site.upload(4, 1000, {})).text).toBe("4000 4000")
  })

  describe("whose node has not seen a successful response yet", () => {
    /** Fails a GET without naming the server, as Gunicorn's own error pages do. */
    const behind = (server: Fakes.Handler): Fakes.Handler => (call, stream, ...rest) =>
      call.method === "GET" ? Fakes.reply(stream, "", { status: 400 }) : server(call, stream, ...rest)
    /** Responds at once unless the body has a length, as Django does. */
    const wsgi = (name: string): Fakes.Handler => (call, stream, ...rest) =>
      call.headers.some(([name]) => name === "content-length")
        ? handler(call, stream, ...rest)
        : Fakes.reply(stream, "empty", { headers: [["server", name], ["content-length", "5"]] })

    it("does not lose a chunked body to a WSGI server", async () => {
      await using site = await start({}, {}, behind(wsgi("gunicorn")))
      expect((await site.upload(4, 1000, {})).text).toBe("4000 4000")
    })

    it("can stream in both directions", async () => {
      await using site = await start({}, { timeoutMs: 30_000 }, behind(handler))
      const { request, response } = await site.post("/echo")
      request.write("ping")
      expect(String(await once(await response, "data"))).toBe("ping")
      request.end()
    })

    it("has its body buffered if the server does not answer the probe", async () => {
      const silent: Fakes.Handler = (call, ...rest) => call.method === "OPTIONS" ? undefined : handler(call, ...rest)
      await using site = await start({}, {}, behind(silent))
      expect((await site.upload(4, 1000, {})).text).toBe("4000 4000")
    })

    it("has a warning logged if a server that does not name itself ignores the body", async () => {
      await using site = await start({}, {}, behind(wsgi("")))
      await site.upload(4, 1000, {})
      expect(JSON.stringify(site.node.log)).toContain("--buffering on")
    })
  })

  it("has even a stream buffered if the function asks for that", async () => {
    await using site = await start({ buffering: "on" })
    expect((await site.upload(4, 1000, {})).text).toBe("4000 4000")
  })

  it.each([{}, { "content-length": 8 }])("can stream in both directions with the headers %j", async (headers) => {
    await using site = await start({}, { timeoutMs: 30_000 })
    const { request, response } = await site.post("/echo", headers)
    request.write("ping")
    const echo = await response
    expect(String(await once(echo, "data"))).toBe("ping")
    request.end("pong")
    expect(await Nodes.read(echo)).toMatchObject({ text: "pong", cut: false })
  })

  it("downloads for longer than the timeout without occupying the instance", async () => {
    await using site = await start()
    const bytes = site.download("/download/18")
    await site.sleep(500)
    expect(await site.isFree()).toBe(true)
    expect(await bytes).toBe(900_000)
  })

  it("slows down the sender of server-sent events", async () => {
    await using site = await start()
    const bytes = site.download("/download/18/text%2Fevent-stream")
    await site.sleep(500)
    expect(await site.isFree()).toBe(false)
    expect(await bytes).toBe(900_000)
  })

  it("is disconnected a minute after it stops reading, which frees the buffer", async () => {
    await using site = await start()
    const buffered = async () =>
      Number(/buffered_bytes\{medium="memory"\} (\d+)/.exec((await Nodes.call(site.node, "/metrics")).text)?.[1])
    const response = await Nodes.open(site.node, "/function/app/download/18")
    await site.sleep(59_000)
    expect(await buffered()).toBeGreaterThan(200_000)
    await site.sleep(2000)
    expect(await buffered()).toBe(0)
    expect((await Nodes.read(response)).cut).toBe(true)
  })

  it("cannot take all slots by stalling many streams", async () => {
    await using site = await start({}, { concurrency: 8 })
    const answers = Array.from({ length: 100 }, () => site.upload(70, 1, {}))
    await site.sleep(10_000)
    expect(await site.isFree()).toBe(true)
    expect(new Set((await Promise.all(answers)).map(({ status }) => status))).toEqual(new Set([408]))
  })

  it("reaches the version that is live when its upload ends", async () => {
    await using site = await start()
    const answer = site.upload(5, 1000, { "content-length": 5000 })
    await site.sleep(1000)
    const next = { ...Fakes.manifestOf("app"), version: "e".repeat(64) }
    site.cluster.functions = [Fakes.functionOf(next)]
    site.push()
    expect((await answer).headers["x-shoal-version"]).toBe(next.version)
  })

  it("can finish while the node drains, but delays it by at most a minute", async () => {
    await using site = await start()
    const [short, long] = [45, 500].map((pieces) => site.upload(pieces, 1000, { "content-length": pieces * 1000 }))
    await site.sleep(1000)
    await site.node.gateway.drain()
    expect([await short, await long]).toMatchObject([{ status: 200 }, { status: 503, seconds: 60 }])
  })
})
