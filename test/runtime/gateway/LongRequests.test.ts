/** Tests requests that outlast the default timeout, and bodies that are passed on as they arrive. */
import { describe, expect, it } from "@effect/vitest"
import { once } from "node:events"
import type * as Http from "node:http"
import type * as Manifest from "../../../src/contract/Manifest.ts"
import * as Clock from "../../../src/os/Clock.ts"
import type * as Mux from "../../../src/runtime/mux/Mux.ts"
import * as Fakes from "./Fakes.ts"
import * as Nodes from "./Nodes.ts"

const head = (...headers: Array<[string, string]>) => Fakes.bytesOf(JSON.stringify({ status: 200, headers }))
const events = head(["content-type", "text/event-stream"])

type Kind = "handler" | "Node.js app" | "Go app" | "WSGI app"

describe.each(["local", "forwarded"])("a %s call", (route) => {
  const start = async (kind: Kind, limits: Manifest.PartialLimits = {}, sweepMs = 20) => {
    /** The calls that are in progress, and the bytes that each has received. */
    const calls: Array<{ readonly method: string; readonly stream: Mux.MuxStream; received: number }> = []
    const handler: Fakes.Handler = ({ method, url }, stream) => {
      const headers: Array<[string, string]> = [["server", kind === "WSGI app" ? "gunicorn" : "other"]]
      if (url === "/tus") headers.push(["tus-resumable", "1.0.0"])
      if (method === "GET" && url !== "/open") return Fakes.reply(stream, "page", { headers })
      const call = { method, stream, received: 0 }
      calls.push(call)
      stream.onData = (chunk) => {
        call.received += chunk.length
        stream.consumed(chunk.length)
      }
      if (method !== "GET") stream.onEnd = () => Fakes.reply(stream, String(call.received), { headers })
    }
    const functions = [{
      ...Fakes.manifestOf("app", limits),
      env: kind === "handler" || kind === "Node.js app" ? { EVENT_LOOP: "1" } : {},
      options: { singleInstance: true as const, ...kind === "handler" ? {} : { runtime: "process" as const } }
    }]
    const nodes = await Nodes.simulate({ functions, handler, count: 2, tuning: { sweepMs } })
    nodes.push()
    const node = route === "local" ? nodes.first : nodes.second
    const call = (path = "/") => Nodes.call(node, `/function/app${path}`)
    expect((await call()).headers["x-shoal-hops"]).toBe(route === "local" ? "0" : "1")
    const sleep = (ms: number) => Clock.sleep(nodes.clock, ms)
    /** Opens a request, and returns the function's end of it. */
    const open = async () => {
      const answer = call("/open")
      await sleep(100)
      return { answer, stream: calls.at(-1)?.stream ?? expect.fail("no call arrived") }
    }
    /** Sends the first 1,000 bytes of a body. */
    const post = async (headers: Http.OutgoingHttpHeaders = {}) => {
      const { promise, resolve } = Promise.withResolvers<Http.ClientRequest>()
      const response = Nodes.open(node, "/function/app/", { method: "POST", headers, onRequest: resolve })
      response.catch(() => {})
      const request = await promise
      request.write(Buffer.alloc(1000))
      return { request, response }
    }
    const log = () => JSON.stringify(nodes.nodes.map(({ log }) => log))
    return { ...nodes, call, calls, log, open, post, sleep }
  }

  it.each<Kind>(["handler", "Go app"])("keeps a silent event stream of a %s open", async (kind) => {
    await using site = await start(kind, {}, 100)
    const { answer, stream } = await site.open()
    stream.head(events)
    await site.sleep(70_000)
    stream.write(Fakes.bytesOf("data: late\n\n"))
    stream.end()
    expect(await answer).toMatchObject({ text: "data: late\n\n", cut: false })
    expect(site.first.executor.started.map(({ stopped }) => stopped)).toEqual([undefined])
  })

  it("answers a 30-second long poll, and names the settings for a longer one", async () => {
    await using site = await start("Go app", {}, 100)
    const [longer, poll] = [await site.open(), await site.open()]
    await site.sleep(30_500)
    Fakes.reply(poll.stream, "nothing new")
    expect([await poll.answer, await longer.answer]).toMatchObject([{ text: "nothing new" }, { status: 504 }])
    expect(site.log()).toContain("raise --timeout, and add --long-streams")
  })

  it("is cut off by an explicit timeout, with advice that would help", async () => {
    await using site = await start("Go app", { timeoutMs: 1000 })
    const { answer, stream } = await site.open()
    stream.head(events)
    expect((await answer).cut).toBe(true)
    expect(site.log()).toContain("deploy with --long-streams")
    expect(site.log()).not.toContain("raise --timeout")
  })

  describe.each<Kind>(["handler", "Node.js app"])("to a %s", (kind) => {
    it.each([{ "content-type": "multipart/form-data" }, { "content-length": 5000 }])(
      "can be refused before its body with %j is complete",
      async (headers) => {
        await using site = await start(kind)
        const { response } = await site.post(headers)
        await site.sleep(100)
        expect(site.calls).toMatchObject([{ method: "POST", received: 1000 }])
        for (const { stream } of site.calls) Fakes.reply(stream, "", { status: 401 })
        expect((await response).statusCode).toBe(401)
      }
    )
  })

  it("is not counted toward the default concurrency limit while its client is slow", async () => {
    await using site = await start("Node.js app")
    const uploads = await Promise.all(Array.from({ length: 120 }, () => site.post()))
    await site.sleep(300)
    expect(site.calls.filter(({ received }) => received === 1000)).toHaveLength(120)
    // A busy instance takes only 100 calls.
    for (const instance of site.first.executor.started) Object.assign(instance, { utilization: 1 })
    await site.sleep(2000)
    expect((await site.call()).text).toBe("page")
    for (const { request } of uploads) request.end()
    for (const { response } of uploads) expect((await Nodes.read(await response)).text).toBe("1000")
  })

  it("is not counted toward the default concurrency limit once it has begun an event stream", async () => {
    await using site = await start("handler")
    // A busy instance takes only 100 calls.
    for (const instance of site.first.executor.started) Object.assign(instance, { utilization: 1 })
    const viewers = []
    for (let at = 0; at < 120; at++) {
      viewers.push(await site.open())
      site.calls[at]?.stream.head(events)
    }
    expect(site.calls).toHaveLength(120)
    expect((await site.call()).text).toBe("page")

    for (const { stream } of viewers) stream.end()
    for (const { answer } of viewers) expect(await answer).toMatchObject({ status: 200, cut: false })
  })

  it("counts a new event stream toward an explicit concurrency limit", async () => {
    await using site = await start("handler", { concurrency: 1 })
    const { stream } = await site.open()
    stream.head(events)
    await site.sleep(100)
    const page = site.call()
    expect(await Promise.race([page, site.sleep(300)])).toBeUndefined()

    stream.end()
    expect((await page).text).toBe("page")
  })

  it("leaves half of an explicit concurrency limit to other calls", async () => {
    await using site = await start("handler", { concurrency: 4 })
    for (let at = 0; at < 10; at++) await site.post({ "content-length": 5000 })
    await site.sleep(3000)
    expect(site.calls).toHaveLength(2)
    expect((await site.call()).text).toBe("page")
  })

  it("is buffered once unfinished bodies could fill a quarter of the instance's memory", async () => {
    await using site = await start("handler")
    for (let at = 0; at < 20; at++) await site.post({ "content-length": 5_000_000 })
    await site.sleep(1000)
    expect(site.calls).toHaveLength(6)
  })

  it.each<Kind>(["Node.js app", "Go app", "WSGI app"])(
    "delivers the start of a resumable upload to a %s",
    async (kind) => {
      await using site = await start(kind)
      await site.call("/tus")
      const { request } = await site.post({ "content-length": 5000, "upload-offset": 0, "tus-resumable": "1.0.0" })
      await site.sleep(5)
      request.destroy()
      await once(request, "close").catch(() => {})
      expect(site.calls).toMatchObject([{ method: "POST", received: 1000 }])
    }
  )

  it.each<[Kind, Http.OutgoingHttpHeaders]>([["Go app", {}], ["WSGI app", { "upload-offset": 0 }]])(
    "does not occupy a %s while its body with %j arrives",
    async (kind, headers) => {
      await using site = await start(kind)
      await site.post({ "content-length": 5000, ...headers })
      await site.sleep(1000)
      expect(site.calls).toEqual([])
    }
  )
})
