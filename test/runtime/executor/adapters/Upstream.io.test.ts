import { afterEach, assert, describe, it, vi } from "@effect/vitest"
import { once } from "node:events"
import * as Http from "node:http"
import * as Net from "node:net"
import { setImmediate as nextTurn } from "node:timers/promises"
import * as HeaderBlock from "../../../../src/contract/protocol/HeaderBlock.ts"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import { Upstream } from "../../../../src/runtime/executor/adapters/Upstream.ts"
import * as Mux from "../../../../src/runtime/mux/Mux.ts"
import { waitUntil } from "../../../tools/Waiting.ts"
import * as Calls from "../Calls.ts"

const cleanups: Array<() => void> = []
afterEach(() => cleanups.splice(0).forEach((cleanup) => cleanup()))

const connectTo = async (server: Net.Server) => {
  const sockets: Array<Net.Socket> = []
  const causes: Array<string> = []
  server.on("connection", (socket) => sockets.push(socket.on("error", () => {})))
  await once(server.listen(0, "127.0.0.1"), "listening")
  const { port } = server.address() as Net.AddressInfo
  const upstream = new Upstream({
    host: "127.0.0.1",
    port,
    onUnresponsive: (cause) => causes.push(cause),
    onStuck: (cause) => causes.push(`stuck: ${cause}`)
  })
  cleanups.push(() => {
    upstream.close("stopped", "tested")
    server.close()
  })
  const open = (url: string, changes: Calls.Changes = {}) =>
    upstream.call({
      callId: "id",
      method: "GET",
      url,
      timeoutMs: 30_000,
      depth: 0,
      ...changes,
      headers: HeaderBlock.fromPairs(changes.headers ?? [])
    })
  const call = (url: string, changes: Calls.Changes = {}, body = "") => {
    const stream = open(url, changes)
    stream.write(Buffer.from(body))
    stream.end()
    return Calls.read(stream)
  }
  return { call, causes, open, port, sockets, upstream }
}

/** Starts a server that passes each read to `respond`. */
const raw = (respond: (socket: Net.Socket, request: string) => unknown) =>
  connectTo(Net.createServer((socket) => socket.on("data", (bytes) => respond(socket, bytes.toString("latin1")))))

const ok = (body: string) => `HTTP/1.1 200 OK\r\ncontent-length: ${body.length}\r\n\r\n${body}`
const post = (length: number) => ({ method: "POST", headers: [["content-length", String(length)]] as const })

describe("Upstream", () => {
  it("frames requests, and reuses a connection only after a body of declared length", async () => {
    const { call, sockets } = await raw((socket, request) => socket.write(ok(request)))
    assert.strictEqual(
      (await call("/a", { origin: "https://shop.test", headers: [["host", "node"], ["x", "1\nget: 2"]] })).body,
      "GET /a HTTP/1.1\r\nx-forwarded-proto: https\r\nx: 1 get: 2\r\nhost: shop.test\r\n\r\n"
    )
    assert.match((await call("/", { method: "POST" })).body, /host: function\r\n\r\n$/)
    assert.match((await call("/", post(2), "ab")).body, /\r\n\r\nab$/)
    assert.match((await call("/", { method: "POST" }, "ab")).body, /chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n$/)
    assert.lengthOf(sockets, 1)
    assert.match((await call("/", post(2), "abGET /hidden")).body, /\r\n\r\nab$/)
    await call("/", post(9), "short")
    await call("/")
    assert.lengthOf(sockets, 4)
  })

  it("delivers an early response although the server has reset the connection", async () => {
    const { open } = await raw((socket) =>
      socket.destroyed || socket.write(ok("refused"), () => socket.resetAndDestroy())
    )
    for (let round = 0; round < 20; round++) {
      const stream = open("/", post(64 << 20))
      const answer = Calls.read(stream)
      while (!stream.finished) {
        stream.write(Buffer.alloc(1 << 16))
        await nextTurn()
      }
      assert.strictEqual((await answer).body, "refused")
    }
  })

  it("takes only an orderly close for the end of a response without a length", async () => {
    const { call } = await raw((socket, request) =>
      socket.write(
        "HTTP/1.1 200 OK\r\n\r\npart",
        () => request.includes("reset") ? socket.resetAndDestroy() : socket.end()
      )
    )
    assert.strictEqual((await call("/")).body, "part")
    assert.match(JSON.stringify(await call("/reset").catch(String)), /before sending a complete response/)
  })

  it("never passes excess bytes to another call", async () => {
    const { call, sockets } = await raw((socket, request) =>
      socket.write(request.startsWith("GET /twice") ? ok("first") + ok("secret") : ok("own"))
    )
    assert.deepStrictEqual([(await call("/twice")).body, (await call("/")).body], ["first", "own"])
    sockets[1]?.write(ok("secret"))
    await waitUntil("the idle connection to close", () => sockets[1]?.destroyed)
    assert.strictEqual((await call("/")).body, "own")
  })

  it("repeats a GET but not a POST when a reused connection closes", async () => {
    const seen: Array<string> = []
    const { call } = await raw((socket, request) => {
      seen.push(request.split(" ", 2).join(" "))
      if (socket.bytesWritten > 0 || request.includes("/never")) socket.destroy()
      else socket.write(ok("fine"))
    })
    await call("/first")
    assert.strictEqual((await call("/again")).body, "fine")
    assert.strictEqual((await call("/once", post(1), "x")).error?.code, "handler-error")
    assert.strictEqual((await call("/never")).error?.code, "handler-error")
    assert.deepStrictEqual(seen, ["GET /first", "GET /again", "GET /again", "POST /once", "GET /never"])
  })

  it("repeats a PUT or DELETE with its body, unless the body is too large to keep", async () => {
    const served = new WeakSet()
    const { call } = await connectTo(Http.createServer(async (request, response) => {
      const body = Buffer.concat(await request.toArray())
      if (served.has(request.socket)) return request.socket.destroy()
      served.add(request.socket)
      return response.end(`${request.method} ${body}`)
    }))
    await call("/")
    assert.strictEqual((await call("/", { ...post(4), method: "PUT" }, "body")).body, "PUT body")
    assert.strictEqual((await call("/", { method: "DELETE" })).body, "DELETE ")
    const large = await call("/", { ...post(70_000), method: "PUT" }, "x".repeat(70_000))
    assert.strictEqual(large.error?.code, "handler-error")
  })

  it("does not reuse a connection after a server error", async () => {
    // Like uvicorn, this server reads no further request after an exception, and does not say so.
    const { call } = await raw((socket, request) => {
      if (!request.startsWith("GET /raise")) return socket.write(ok("fine"))
      socket.write("HTTP/1.1 500 Internal Server Error\r\ncontent-length: 0\r\n\r\n")
      return socket.removeAllListeners("data").on("data", () => socket.resetAndDestroy())
    })
    assert.strictEqual((await call("/raise")).status, 500)
    assert.deepInclude(await call("/", post(1), "x"), { body: "fine", error: undefined })
  })

  it("fails on a malformed or truncated response, and reads others until the close", async () => {
    const replies = ["nonsense\r\n\r\n", ok("cut").slice(0, -1), "HTTP/1.0 200 OK\r\n\r\nall"]
    const { call } = await raw((socket) => socket.end(replies.shift() ?? ""))
    assert.include((await call("/")).error?.message, "invalid HTTP response")
    assert.include((await call("/")).error?.message, "before sending a complete response")
    assert.deepInclude(await call("/"), { body: "all", error: undefined })
  })

  it("points a redirect to the app's own port at the client's origin", async () => {
    const { call } = await raw((socket) =>
      socket.end(`HTTP/1.1 302 Found\r\nLocation: http://localhost:${socket.localPort}/next\r\n\r\n`)
    )
    assert.deepStrictEqual((await call("/", { origin: "http://a.test" })).headers, [["Location", "http://a.test/next"]])
  })

  it("stops reading an endless response until it is consumed, and closes it on cancellation", async () => {
    const flood = (socket: Net.Socket): unknown =>
      socket.write(Buffer.alloc(1 << 20), (error) => error || flood(socket))
    const { call, open, sockets } = await raw((socket, request) =>
      request.startsWith("GET /other")
        ? socket.write(ok("other"))
        : socket.write("HTTP/1.1 200 OK\r\n\r\n") && flood(socket)
    )
    const stream = open("/")
    let received = 0
    stream.onData = (chunk) => received += chunk.length
    await waitUntil("a full window", () => received >= Mux.Window)
    for (let calls = 0; calls < 20; calls++) assert.strictEqual((await call("/other")).body, "other")
    assert.isAtMost(received, 2 * Mux.Window)
    const before = received
    stream.consumed(received)
    await waitUntil("more data", () => received > before)
    stream.cancel()
    await waitUntil("the close", () => sockets[0]?.destroyed)
  })

  it("carries raw bytes both ways after a handshake", async () => {
    const { open } = await raw((socket, text) =>
      socket.write(text.startsWith("GET") ? "HTTP/1.1 101 \r\n\r\nhi " : text)
    )
    const stream = open("/", { headers: [["upgrade", "websocket"]], hasBody: true })
    const reply = Calls.read(stream)
    stream.onHead = () => {
      stream.write(Buffer.from("echo"))
      stream.end()
    }
    assert.deepInclude(await reply, { body: "hi echo", error: undefined })
  })

  it("does not blame a server for slow calls if it has answered anything since they began", async () => {
    const requests: Array<string> = []
    const { call, causes, open } = await raw((socket, text) => {
      requests.push(text)
      if (text.includes("/ok")) socket.write(ok(""))
    })
    const slow = [1, 2, 3].map(() => open("/", { timeoutMs: 0 }))
    await call("/ok")
    for (const stream of slow) stream.cancel()
    await call("/ok")
    assert.notInclude(requests.join(), "OPTIONS")
    assert.isEmpty(causes)
  })

  it.each([
    { server: "never finishes a call", waitMs: 30_000, expected: ["stuck: 7 calls in a row got no response"] },
    { server: "may still finish its calls", waitMs: 29_999, expected: [] },
    { server: "responds late", waitMs: 30_000, expected: [] },
    { server: "serves another path", waitMs: 30_000, expected: [] }
  ])("judges a server that answers probes and $server", async ({ expected, server, waitMs }) => {
    const waiting: Array<Net.Socket> = []
    // Like an asynchronous server, this one closes a connection as soon as the client ends its side.
    const { call, causes, open, upstream } = await raw((socket, text) => {
      if (text.includes("/slow")) waiting.push(socket)
      else socket.write(ok(""))
    })
    for (const count of [1, 2, 3, 4, 5, 6, 7]) {
      await waitUntil("any probe has been answered", () => upstream.calls.size === 0)
      const stream = open("/slow", { timeoutMs: 0 })
      await waitUntil("the call has arrived", () => waiting.length === count)
      if (count === 7) vi.useFakeTimers({ toFake: ["setTimeout"] })
      stream.cancel()
    }
    cleanups.push(() => void vi.useRealTimers())
    await waitUntil("only the last call is still open", () => waiting.findIndex(({ destroyed }) => !destroyed) === 6)
    if (server === "serves another path") await call("/ok")
    if (server === "responds late") {
      waiting[6]?.write(ok(""))
      await waitUntil("it has been closed", () => waiting.every(({ destroyed }) => destroyed))
    }
    vi.advanceTimersByTime(waitMs)
    vi.useRealTimers()
    assert.deepStrictEqual(causes, expected)
  })

  it("reports a server that answers nothing, and fails its calls when it is closed", async () => {
    const { call, causes, open, upstream } = await raw(() => {})
    for (const timeoutMs of [0, 0, 30_000]) open("/", { timeoutMs }).cancel()
    assert.strictEqual(upstream.calls.size, 0)
    open("/", { timeoutMs: 0 }).cancel()
    await waitUntil("the server has been reported", () => causes.length === 1)
    const pending = call("/")
    upstream.close("crashed", "it exited")
    assert.deepStrictEqual((await pending).error, { code: "crashed", message: "it exited" })
  })

  it("keeps concurrent bodies apart while buffers are reused (seed 7)", async () => {
    const random = Prng.make(7)
    const { open } = await connectTo(Http.createServer((request, response) => {
      if (request.url === "/sized") response.setHeader("content-length", request.headers["content-length"] ?? 0)
      request.pipe(response)
    }))
    const echo = async (id: number): Promise<void> => {
      const body = Buffer.alloc(Prng.below(random, 2 ** (4 + id % 17)), `${id},`)
      const stream = open(id % 2 === 0 ? "/sized" : "/", post(body.length))
      const reply = Calls.read(stream)
      const checks: Array<Promise<void>> = []
      let at = 0
      stream.onData = (chunk, release) => {
        const expected = body.subarray(at, at += chunk.length)
        checks.push(
          nextTurn().then(() => {
            assert.isTrue(expected.equals(chunk), `call ${id}`)
            release?.()
            stream.consumed(chunk.length)
          })
        )
        if (id % 7 === 0) stream.error("aborted", "")
      }
      stream.write(body)
      stream.end()
      const { error } = await reply
      await Promise.all(checks)
      if (error?.code !== "aborted") assert.deepStrictEqual([error, at], [undefined, body.length])
    }
    await Promise.all(Array.from({ length: 30 }, async (_, first) => {
      for (let id = first; id < 600; id += 30) await echo(id)
    }))
  })
})
