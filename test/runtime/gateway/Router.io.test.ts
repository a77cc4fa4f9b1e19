import { assert, describe, it } from "@effect/vitest"
import * as Net from "node:net"
import * as Fakes from "./Fakes.ts"
import * as Nodes from "./Nodes.ts"
import * as Wires from "./Wire.ts"

const hello = Fakes.manifestOf("hello")
const echo: Fakes.Handler = (head, stream) => {
  const chunks: Array<Uint8Array> = []
  stream.onData = (chunk) => {
    chunks.push(chunk)
    stream.consumed(chunk.length)
  }
  stream.onEnd = () => {
    const { depth, headers, method, url } = head
    const body = Buffer.concat(chunks).toString()
    Fakes.reply(stream, JSON.stringify({ method, url, headers, depth, body }), {
      status: 201,
      headers: [["content-type", "application/json"], ["set-cookie", "a=1"], ["set-cookie", "b=2"]]
    })
  }
}
const start = (tuning = {}) => Nodes.start({ handler: echo, functions: [hello], tuning })

describe("Router", () => {
  it("passes method, path, query, headers and body through, and status, headers and body back", async () => {
    await using nodes = await start()
    const answer = await Nodes.call(nodes.first, "/function/hello/a%2Fb?c=1&c=2", {
      method: "PATCH",
      headers: { "X-One": "1", Connection: "X-Secret", "X-Secret": "s", "X-Shoal-Hops": "9" },
      body: "the body"
    })
    assert.strictEqual(answer.status, 201)
    const seen = JSON.parse(answer.text)
    assert.deepInclude(seen, { method: "PATCH", url: "/a%2Fb?c=1&c=2", body: "the body", depth: 0 })
    const names: Array<string> = seen.headers.map(([name]: [string]) => name)
    assert.include(names, "x-one")
    for (const own of ["connection", "x-secret", "x-shoal-hops", "transfer-encoding"]) assert.notInclude(names, own)
    assert.deepStrictEqual(answer.headers["set-cookie"], ["a=1", "b=2"])
  })

  it("adds the call ID, start type, node, version, hops and timings to responses", async () => {
    await using nodes = await start()
    const cold = await Nodes.call(nodes.first, "/function/hello", { headers: { "X-Call-Id": "my-id" } })
    assert.deepInclude(cold.headers, {
      "x-call-id": "my-id",
      "x-shoal-start": "prewarmed",
      "x-shoal-node": "n1",
      "x-shoal-version": hello.version,
      "x-shoal-hops": "0"
    })
    assert.match(
      String(cold.headers["server-timing"]),
      /^route;dur=[\d.]+, queue;dur=[\d.]+, init;dur=2, exec;dur=1.5$/
    )
    const warm = await Nodes.call(nodes.first, "/function/hello", { headers: { "X-Call-Id": "not sane" } })
    assert.strictEqual(warm.headers["x-shoal-start"], "warm")
    assert.match(String(warm.headers["x-call-id"]), /^[a-z0-9]+-[a-z0-9]+$/)
  })

  it("relays responses of any length intact", async () => {
    const bodies = [1, 255, 8192, 8193, 70_000].map((length) => Uint8Array.from({ length }, (_, i) => 255 - i % 256))
    await using nodes = await Nodes.start({
      functions: [hello],
      count: 2,
      handler: (head, stream) => Fakes.reply(stream, bodies[Number(head.url.slice(1))] ?? "")
    })
    for (const node of nodes.nodes) {
      for (const [at, body] of bodies.entries()) {
        const chunks: Array<Buffer> = []
        for await (const chunk of await Nodes.open(node, `/function/hello/${at}`)) chunks.push(chunk)
        assert.isTrue(Buffer.concat(chunks).equals(body), `${body.length} bytes through ${node.id}`)
      }
    }
  })

  it("serves an alias and a version by its prefix", async () => {
    await using nodes = await start()
    assert.strictEqual((await Nodes.call(nodes.first, "/function/hello:canary")).status, 201)
    assert.strictEqual((await Nodes.call(nodes.first, `/function/hello@${hello.version.slice(0, 20)}/x`)).status, 201)
  })

  it("checks with the control plane before returning 404", async () => {
    await using nodes = await start()
    const unknown = await Nodes.call(nodes.first, "/function/nobody", { headers: { "X-Call-Id": "c7" } })
    assert.strictEqual(unknown.status, 404)
    assert.deepInclude(Nodes.errorOf(unknown), {
      component: "router",
      reason: "not-found",
      callId: "c7",
      retryable: false
    })
    assert.strictEqual(nodes.first.control.count("resolve"), 1)
    nodes.first.control.hidden.push(Fakes.manifestOf("fresh"))
    assert.strictEqual((await Nodes.call(nodes.first, "/function/fresh")).status, 201)
    for (const path of ["/function/", "/function/a b", "/elsewhere", "/"]) {
      const answer = await Nodes.call(nodes.first, encodeURI(path))
      assert.strictEqual(answer.status, 404, path)
    }
  })

  it("returns 503 when it cannot tell whether a function exists", async () => {
    await using nodes = await start({ resolveMs: 20 })
    nodes.first.control.silent.add("resolve")
    const answer = await Nodes.call(nodes.first, "/function/nobody")
    assert.strictEqual(answer.status, 503)
    assert.deepInclude(Nodes.errorOf(answer), { reason: "unavailable", retryable: true })
  })

  it("rejects calls nested more than 16 levels deep", async () => {
    await using nodes = await start()
    const at = (depth: string) => Nodes.call(nodes.first, "/function/hello", { headers: { "X-Shoal-Depth": depth } })
    assert.strictEqual(JSON.parse((await at("16")).text).depth, 16)
    const deep = await at("17")
    assert.strictEqual(deep.status, 508)
    assert.deepInclude(Nodes.errorOf(deep), { reason: "loop", path: ["n1"] })
  })

  it("answers HEAD and 204 without a body and keeps the connection usable", async () => {
    await using nodes = await Nodes.start({
      functions: [hello],
      handler: (head, stream) =>
        head.method === "HEAD"
          ? Fakes.reply(stream, "", { headers: [["content-length", "1234"]] })
          : Fakes.reply(stream, "", { status: 204 })
    })
    const headed = await Nodes.call(nodes.first, "/function/hello", { method: "HEAD" })
    assert.deepInclude(headed.headers, { "content-length": "1234" })
    assert.strictEqual((await Nodes.call(nodes.first, "/function/hello")).status, 204)
  })

  it("ends a bodiless response even if the function keeps writing", async () => {
    let cancelled = 0
    await using nodes = await Nodes.start({
      functions: [hello],
      handler: (_head, stream) => {
        stream.onCancel = () => cancelled++
        stream.head(Fakes.bytesOf(`{"status":200,"headers":[]}`))
        stream.write(Fakes.bytesOf("an event"))
      }
    })
    await using wire = new Wires.Wire(nodes.first)
    wire.request(["HEAD /function/hello HTTP/1.1", "Host: a"]).request(["GET /healthz HTTP/1.1", "Host: a"])
    assert.match(await wire.until(/"ok"/), /^HTTP\/1.1 200 OK\r\n[^]*?\r\n\r\nHTTP\/1.1 200 OK/)
    await Nodes.until(() => cancelled === 1)
  })

  it("preserves header bytes in buffered and streamed responses", async () => {
    const head = { status: 200, headers: [["x-name", "caf\u00e9"]] }
    const bodies = { none: [], late: ["late"], whole: ["whole"] }
    await using nodes = await Nodes.start({
      functions: [hello],
      count: 2,
      handler: ({ url }, stream) => {
        stream.head(Fakes.bytesOf(JSON.stringify(head)))
        const end = () => {
          for (const [name, parts] of Object.entries(bodies)) {
            if (url === `/${name}`) parts.forEach((part) => stream.write(Fakes.bytesOf(part)))
          }
          stream.end()
        }
        if (url === "/late" || url === "/none") setTimeout(end, 20)
        else end()
      }
    })
    for (const node of nodes.nodes) {
      for (const name of Object.keys(bodies)) {
        await using wire = new Wires.Wire(node)
        wire.request([`GET /function/hello/${name} HTTP/1.1`, "Host: a", "X-Sent: caf\u00e9"])
        assert.include(await wire.until(/\r\n\r\n/), "x-name: caf\u00e9\r\n", name)
      }
    }
  })

  it("forwards the caller's address and origin to peers", async () => {
    await using nodes = await Nodes.start({
      functions: [hello],
      count: 2,
      handler: (head, stream) => Fakes.reply(stream, JSON.stringify(head))
    })
    const proxied = { Host: "shop.example", "X-Forwarded-Proto": "https", "X-Forwarded-For": "203.0.113.9" }
    for (const [at, node] of nodes.nodes.entries()) {
      const direct = await Nodes.call(node, "/function/hello:canary/a", { headers: { Host: "shop.example" } })
      assert.strictEqual(direct.headers["x-shoal-hops"], String(at))
      const head = JSON.parse(direct.text)
      assert.deepInclude(head, { origin: "http://shop.example", base: "/function/hello:canary", client: "127.0.0.1" })
      assert.deepInclude(head.headers, ["x-forwarded-for", "127.0.0.1"])
      const behind = JSON.parse((await Nodes.call(node, "/function/hello", { headers: proxied })).text)
      assert.deepInclude(behind, { origin: "https://shop.example", base: "/function/hello", client: "203.0.113.9" })
      assert.deepInclude(behind.headers, ["x-forwarded-for", "203.0.113.9"])
    }
  })

  it("trusts a forwarded host only from configured proxies", async () => {
    const headers = { Host: "inner", "X-Forwarded-Host": "shop.example" }
    const origin = async (trustProxy?: ReadonlyArray<string>) => {
      await using nodes = await Nodes.start({
        functions: [hello],
        clients: { trustProxy },
        handler: (head, stream) => Fakes.reply(stream, JSON.stringify(head))
      })
      return JSON.parse((await Nodes.call(nodes.first, "/function/hello", { headers })).text).origin
    }
    assert.strictEqual(await origin(), "http://inner")
    assert.strictEqual(await origin(["127.0.0.1"]), "http://shop.example")
    assert.strictEqual(await origin(["10.0.0.0/8"]), "http://inner")
  })

  it("adds CORS headers to function errors but not to admin errors", async () => {
    await using nodes = await Nodes.start({
      functions: [hello],
      handler: ({ url }, stream) => {
        if (url === "/fails") return stream.error("handler-error", "")
        const headers: Array<[string, string]> = [
          ["access-control-allow-origin", "https://shop.example"],
          ["access-control-allow-credentials", "true"]
        ]
        Fakes.reply(stream, "", { headers })
      }
    })
    const allowed = async (path: string, Origin?: string) => {
      const { headers } = await Nodes.call(nodes.first, path, { headers: Origin === undefined ? {} : { Origin } })
      return [headers["access-control-allow-origin"], headers["access-control-allow-credentials"]]
    }
    const shop = "https://shop.example"
    assert.deepStrictEqual(await allowed("/function/hello/fails", shop), ["*", undefined])
    assert.deepStrictEqual(await allowed("/function/nobody", shop), ["*", undefined])
    await allowed("/function/hello", shop)
    assert.deepStrictEqual(await allowed("/function/hello/fails", shop), [shop, "true"])
    assert.deepStrictEqual(await allowed("/function/hello/fails", "https://other.example"), ["*", undefined])
    assert.deepStrictEqual(await allowed("/function/hello/fails"), [undefined, undefined])
    assert.deepStrictEqual(await allowed("/system/members", shop), [undefined, undefined])
  })

  it("treats admin HEAD requests as GET and sends Allow with 405", async () => {
    await using nodes = await start()
    const head = await Nodes.call(nodes.first, "/system/members", { method: "HEAD" })
    assert.deepInclude(nodes.first.control.seen("admin")[0]?.[0], { method: "GET" })
    assert.deepStrictEqual([head.status, head.text], [200, ""])
    nodes.first.control.methods = ["GET", "POST"]
    const refused = await Nodes.call(nodes.first, "/system/members", { method: "PUT" })
    assert.strictEqual(refused.headers["allow"], "GET, HEAD, POST")
  })

  it("relays the path, query and body of admin requests", async () => {
    await using nodes = await start()
    const answer = await Nodes.call(nodes.first, "/system/functions?x=1", { method: "POST", body: "{}" })
    assert.strictEqual(answer.status, 200)
    assert.deepStrictEqual(JSON.parse(answer.text), { method: "POST", path: "/system/functions", query: "x=1" })
    const asked = nodes.first.control.seen("admin")[0]?.[0]
    assert.deepStrictEqual(asked?.body, Fakes.bytesOf("{}"))
  })

  it("rejects admin requests from web pages and foreign hosts, even with authentication off", async () => {
    await using nodes = await start()
    const attempts: ReadonlyArray<Record<string, string>> = [
      { Origin: "http://localhost" },
      { Host: "evil.example" }
    ]
    for (const headers of attempts) {
      const answer = await Nodes.call(nodes.first, "/system/members", { headers })
      assert.strictEqual(answer.status, 403, JSON.stringify(headers))
      assert.strictEqual(Nodes.errorOf(answer)["reason"], "forbidden")
    }
    assert.strictEqual(nodes.first.control.count("admin"), 0)
    for (const Host of ["localhost:1", "[::1]:2", "127.0.0.1"]) {
      assert.strictEqual((await Nodes.call(nodes.first, "/system/members", { headers: { Host } })).status, 200)
    }
  })

  it("returns 503 when an admin request times out", async () => {
    await using nodes = await start({ adminMs: 20 })
    nodes.first.control.silent.add("admin")
    const sql = Nodes.call(nodes.first, "/system/sql/replace", { method: "POST" }).catch(() => "closed")
    assert.strictEqual((await Nodes.call(nodes.first, "/system/status")).status, 503)
    assert.strictEqual((await Nodes.call(nodes.first, "/system/status")).status, 503)
    // A database has time limits of its own.
    assert.strictEqual(await Promise.race([sql, Promise.resolve("waiting")]), "waiting")
  })

  it("is live immediately, ready once synced, and not ready while draining", async () => {
    await using nodes = await start()
    assert.strictEqual((await Nodes.call(nodes.first, "/healthz")).status, 200)
    assert.strictEqual((await Nodes.call(nodes.first, "/readyz")).status, 200)
    nodes.first.control.link.notify("draining", undefined)
    const leaving = await Nodes.call(nodes.first, "/readyz")
    assert.strictEqual(leaving.status, 503)
    assert.strictEqual(leaving.headers["connection"], "close")
    assert.strictEqual((await Nodes.call(nodes.first, "/healthz")).status, 200)
    const served = await Nodes.call(nodes.first, "/function/hello")
    assert.strictEqual(served.status, 201)
    assert.strictEqual(served.headers["connection"], "close")
  })

  it("makes only an EventSource wait while the node is starting", async () => {
    await using nodes = await Nodes.start({ handler: echo, functions: [], isStarting: true })
    const { first } = nodes
    const headers = { host: "app.example" }
    const waiting = Nodes.call(first, "/", { headers: { ...headers, accept: "text/event-stream" } })
    assert.strictEqual((await Nodes.call(first, "/", { headers })).status, 503)

    nodes.push()
    assert.strictEqual((await waiting).status, 404)
  })

  it("becomes ready when functions can start, and stays ready while it can run or forward calls", async () => {
    await using nodes = await Nodes.start({ functions: [], handler: () => {}, count: 2 })
    const { first, second } = nodes
    const ready = async () => {
      const answer = await Nodes.call(first, "/readyz")
      return answer.status === 200 ? "ready" : `${answer.status} ${Nodes.errorOf(answer)["message"]}`
    }
    first.executor.isAble = false
    assert.strictEqual(await ready(), "503 no function process has started yet")
    first.executor.isAble = true
    assert.strictEqual(await ready(), "ready")
    first.executor.isAble = false
    assert.strictEqual(await ready(), "ready", "the other node takes calls")
    const { members } = nodes.cluster
    members.splice(
      0,
      members.length,
      ...members.map((member): typeof member => member.id === second.id ? { ...member, status: "left" } : member)
    )
    nodes.push()
    assert.strictEqual(await ready(), "503 function processes are failing to start, and no other node is available")
  })

  it("combines gateway and control plane metrics", async () => {
    await using nodes = await start()
    await Nodes.call(nodes.first, "/function/hello")
    await Nodes.call(nodes.first, "/function/hello")
    const { text } = await Nodes.call(nodes.first, "/metrics")
    assert.include(text, "shoal_gateway_calls_total{outcome=\"ok\",start=\"prewarmed\"} 1\n")
    assert.include(text, "shoal_gateway_calls_total{outcome=\"ok\",start=\"warm\"} 1\n")
    assert.include(text, "shoal_gateway_call_duration_seconds_count 2\n")
    assert.include(text, "\"path\":\"/metrics\"")
  })

  it("counts and closes non-HTTP connections and keeps serving", async () => {
    await using nodes = await start()
    const socket = Net.connect(nodes.first.port, "127.0.0.1")
    socket.write("\u0000\u0001 junk\r\n\r\n")
    const chunks: Array<Buffer> = []
    for await (const chunk of socket) chunks.push(chunk)
    assert.match(Buffer.concat(chunks).toString(), /^HTTP\/1.1 400 /)
    assert.include(
      (await Nodes.call(nodes.first, "/metrics")).text,
      "shoal_gateway_rejected_total{reason=\"http\"} 1\n"
    )
  })
})
