import { assert, describe, it } from "@effect/vitest"
import * as RouteCache from "../../../../src/runtime/gateway/dispatch/RouteCache.ts"
import type * as Mux from "../../../../src/runtime/mux/Mux.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const hello = Fakes.manifestOf("hello")
const path = "/function/hello"
const fine: Fakes.Handler = (head, stream, instance) => Fakes.reply(stream, `${instance.id} ${head.url}`)

const counter = async (node: Nodes.Node, name: string): Promise<number> => {
  const { text } = await Nodes.call(node, "/metrics")
  const line = text.split("\n").find((each) => each.startsWith(`${name} `))
  return Number(line?.slice(name.length + 1))
}

/** Starts a cluster in which the function is warm only on the first node. */
const warmOnFirst = async (options: Partial<Parameters<typeof Nodes.simulate>[0]> = {}) => {
  const nodes = await Nodes.simulate({ handler: fine, functions: [hello], count: 2, ...options })
  assert.isBelow((await Nodes.call(nodes.first, `${path}/warm-up`)).status, 300)
  return nodes
}

describe("PeerPool", () => {
  it("forwards to the warm node over one connection and passes everything through", async () => {
    const heads: Array<Fakes.Head> = []
    await using nodes = await warmOnFirst({
      handler: (head, stream) => {
        heads.push(head)
        const chunks: Array<Uint8Array> = []
        stream.onData = (chunk) => chunks.push(chunk)
        stream.onEnd = () => Fakes.reply(stream, Buffer.concat(chunks), { status: 202, headers: [["x-own", "1"]] })
      }
    })
    heads.length = 0
    const asking = { method: "PUT", headers: { "X-Call-Id": "c1", "X-A": "b" }, body: "payload" }
    const answer = await Nodes.call(nodes.second, `${path}/x?y`, asking)
    assert.strictEqual(answer.status, 202)
    assert.strictEqual(answer.text, "payload")
    assert.deepInclude(answer.headers, {
      "x-own": "1",
      "x-call-id": "c1",
      "x-shoal-node": "n1",
      "x-shoal-hops": "1",
      "x-shoal-start": "warm"
    })
    assert.deepInclude(heads[0], { callId: "c1", method: "PUT", url: "/x?y", depth: 0 })
    assert.deepInclude(Object.fromEntries(heads[0]?.headers ?? []), { "x-a": "b" })
    const more = await Promise.all(Array.from({ length: 50 }, () => Nodes.call(nodes.second, path, asking)))
    for (const each of more) assert.strictEqual(each.status, 202)
    assert.strictEqual(await counter(nodes.second, "shoal_gateway_peers"), 1)
    assert.strictEqual(nodes.second.executor.started.length, 0)
  })

  it("starts a function at most twice for 100 concurrent calls across five nodes", async () => {
    await using nodes = await Nodes.simulate({ handler: fine, functions: [hello], count: 5 })
    let ready = () => {}
    const gate = new Promise<void>((done) => {
      ready = done
    })
    for (const node of nodes.nodes) node.executor.gate = gate
    const answers = Array.from({ length: 100 }, (_, at) => {
      const node = nodes.nodes[at % 5]
      return node === undefined ? Promise.reject() : Nodes.call(node, path)
    })
    await nodes.clock.until(() => nodes.nodes.every((node) => node.control.count("locate") > 0))
    await nodes.clock.advance(1000)
    ready()
    const starts = (await Promise.all(answers)).map(({ headers, status }) => {
      assert.strictEqual(status, 200)
      return headers["x-shoal-start"]
    })
    assert.strictEqual(starts.filter((start) => start !== "warm").length, 1)
    assert.strictEqual(nodes.nodes.reduce((sum, node) => sum + node.executor.started.length, 0), 1)
  })

  it("starts locally and registers a route when the warm node is busy", async () => {
    const one = Fakes.manifestOf("hello", { concurrency: 1, instances: 1 })
    const held: Array<Mux.MuxStream> = []
    await using nodes = await Nodes.simulate({
      functions: [one],
      count: 2,
      handler: (head, stream, instance) => {
        if (head.url === "/hold") held.push(stream)
        else Fakes.reply(stream, instance.id)
      }
    })
    const holding = Nodes.call(nodes.first, `${path}/hold`)
    await nodes.clock.until(() => held.length === 1)
    const answer = await Nodes.call(nodes.second, path)
    assert.strictEqual(answer.status, 200)
    assert.strictEqual(answer.headers["x-shoal-node"], "n2")
    assert.strictEqual(nodes.second.control.count("started"), 1)
    held.forEach((stream) => Fakes.reply(stream, "held"))
    assert.strictEqual((await holding).text, "held")
  })

  it("retries calls with their bodies when a draining node refuses them", async () => {
    await using nodes = await warmOnFirst({
      handler: (_head, stream) => {
        const chunks: Array<Uint8Array> = []
        stream.onData = (chunk) => chunks.push(chunk)
        stream.onEnd = () => Fakes.reply(stream, Buffer.concat(chunks))
      }
    })
    nodes.first.control.link.notify("draining", undefined)
    const body = "x".repeat(60_000)
    const answer = await Nodes.call(nodes.second, path, { method: "POST", body })
    assert.strictEqual(answer.status, 200)
    assert.strictEqual(answer.text, body)
    assert.strictEqual(answer.headers["x-shoal-node"], "n2")
  })

  it("withholds a large body until a peer accepts the call", async () => {
    let received = 0
    await using nodes = await warmOnFirst({
      handler: (_head, stream, instance) => {
        let own = 0
        stream.onData = (chunk) => {
          own += chunk.length
          received += chunk.length
          stream.consumed(chunk.length)
        }
        stream.onEnd = () => Fakes.reply(stream, `${instance.id} ${own}`, { headers: [["x-own", "1"]] })
      }
    })
    const size = 5 * 1024 * 1024
    const sent = await Nodes.call(nodes.second, path, { method: "POST", body: new Uint8Array(size) })
    assert.strictEqual(sent.text, `n1-0 ${size}`)
    assert.deepInclude(sent.headers, { "x-own": "1", "x-shoal-hops": "1" })
    const chunked = { method: "POST", headers: { "Transfer-Encoding": "chunked" }, body: new Uint8Array(size) }
    assert.strictEqual((await Nodes.call(nodes.second, path, chunked)).text, `n1-0 ${size}`)
    nodes.first.control.link.notify("draining", undefined)
    const moved = await Nodes.call(nodes.second, path, { method: "POST", body: new Uint8Array(size) })
    assert.strictEqual(moved.text, `n2-0 ${size}`)
    assert.strictEqual(received, 3 * size)
  })

  it("serves non-idempotent calls right after the warm node exits", async () => {
    await using nodes = await warmOnFirst()
    const agent = nodes.second.agent({ keepAlive: true })
    const calls = () =>
      Promise.all(Array.from({ length: 20 }, () => Nodes.call(nodes.second, path, { method: "POST", agent })))
    for (const { headers } of await calls()) assert.strictEqual(headers["x-shoal-node"], "n1")
    nodes.first.kill()
    for (const { headers } of await calls()) assert.strictEqual(headers["x-shoal-node"], "n2")
    agent.destroy()
  })

  it("evicts a stale route and starts the function locally", async () => {
    await using nodes = await warmOnFirst()
    assert.strictEqual((await Nodes.call(nodes.second, path)).headers["x-shoal-node"], "n1")
    nodes.first.executor.started[0]?.end({ kind: "crashed", message: "gone" })
    await nodes.clock.until(() => nodes.first.control.count("stopped") === 1)
    const answer = await Nodes.call(nodes.second, path)
    assert.strictEqual(answer.status, 200)
    assert.strictEqual(answer.headers["x-shoal-node"], "n2")
  })

  it("refreshes routes in the background and keeps them if the result is empty", async () => {
    await using nodes = await warmOnFirst({ tuning: { freshMs: 0 } })
    assert.strictEqual((await Nodes.call(nodes.second, path)).headers["x-shoal-node"], "n1")
    nodes.cluster.routes.clear()
    for (let at = 0; at < RouteCache.usesPerRefresh + 3; at++) {
      assert.strictEqual((await Nodes.call(nodes.second, path)).headers["x-shoal-node"], "n1")
    }
    assert.isAbove(nodes.second.control.count("locate"), 1)
    await nodes.clock.until(() => nodes.second.control.count("leaseEnd") > 0)
  })

  it("skips a node that refuses connections", async () => {
    await using nodes = await warmOnFirst()
    await nodes.first.gateway.close()
    for (let at = 0; at < 3; at++) {
      const answer = await Nodes.call(nodes.second, path, { method: "POST", body: "b" })
      assert.strictEqual(answer.status, 200)
      assert.strictEqual(answer.headers["x-shoal-node"], "n2")
    }
    assert.isAtMost(await counter(nodes.second, "shoal_gateway_forwarded_total"), 1)
  })

  it("retries idempotent calls when a peer dies and returns 502 for others", async () => {
    let running = 0
    await using nodes = await warmOnFirst({
      handler: (head, stream, instance) => {
        if (head.url === "/warm-up" || instance.id.startsWith("n2")) Fakes.reply(stream, instance.id)
        else running++
      }
    })
    const get = Nodes.call(nodes.second, path)
    const post = Nodes.call(nodes.second, path, { method: "POST", body: "b" })
    await nodes.clock.until(() => running === 2)
    nodes.first.kill()
    const repeated = await get
    assert.strictEqual(repeated.status, 200)
    assert.strictEqual(repeated.headers["x-shoal-node"], "n2")
    const lost = await post
    assert.strictEqual(lost.status, 502)
    assert.deepInclude(Nodes.errorOf(lost), { component: "router", retryable: false })
  })

  it("retries an idempotent call when the peer shuts down midway", async () => {
    let running = 0
    await using nodes = await warmOnFirst({
      handler: (head, stream, instance) => {
        if (head.url === "/warm-up" || instance.id.startsWith("n2")) Fakes.reply(stream, instance.id)
        else running++
      }
    })
    const get = Nodes.call(nodes.second, path)
    await nodes.clock.until(() => running === 1)
    await nodes.first.gateway.close()
    assert.strictEqual((await get).headers["x-shoal-node"], "n2")
  })

  it("aborts the response when the peer dies midway", async () => {
    await using nodes = await warmOnFirst({
      handler: (head, stream) => {
        if (head.url === "/warm-up") return Fakes.reply(stream, "")
        stream.head(Fakes.bytesOf("{\"status\":200,\"headers\":[]}"))
        stream.write(Fakes.bytesOf("begun"))
      }
    })
    const response = await Nodes.open(nodes.second, path)
    const answer = Nodes.read(response)
    nodes.first.kill()
    assert.isTrue((await answer).cut)
  })

  it("streams 20 MB of events through two nodes no faster than the client reads", async () => {
    const total = 20 * 1024 * 1024
    const chunk = new Uint8Array(64 * 1024).fill(120)
    let written = 0
    await using nodes = await warmOnFirst({
      handler: (head, stream) => {
        if (head.url === "/warm-up") return Fakes.reply(stream, "")
        stream.head(Fakes.bytesOf(JSON.stringify({ status: 200, headers: [["content-type", "text/event-stream"]] })))
        const pump = () => {
          let open = true
          while (open && written < total) {
            written += chunk.length
            open = stream.write(chunk)
          }
          if (written >= total) stream.end()
        }
        stream.onWritable = pump
        pump()
      }
    })
    const response = await Nodes.open(nodes.second, path)
    await nodes.clock.advance(1000)
    assert.isBelow(written, total)
    let read = 0
    for await (const part of response) read += part.length
    assert.strictEqual(read, total)
  })

  it("relays timeouts, handler errors and body limit errors from a peer", async () => {
    const short = Fakes.manifestOf("hello", { timeoutMs: 150 })
    let cancelled = 0
    await using nodes = await warmOnFirst({
      functions: [short],
      handler: (head, stream) => {
        if (head.url === "/warm-up") return Fakes.reply(stream, "")
        if (head.url === "/throw") return stream.error("handler-error", "secret")
        stream.onCancel = () => cancelled++
      }
    })
    const thrown = await Nodes.call(nodes.second, `${path}/throw`)
    assert.strictEqual(thrown.status, 500)
    assert.notInclude(thrown.text, "secret")
    assert.isTrue(nodes.first.log.some(({ fields }) => fields["cause"] === "secret"))
    const late = await Nodes.call(nodes.second, `${path}/late`)
    assert.strictEqual(late.status, 504)
    await nodes.clock.until(() => cancelled === 1)
  })

  it("abandons calls on a dead node but lets a leaving node finish", async () => {
    const held: Array<Mux.MuxStream> = []
    await using nodes = await warmOnFirst({
      handler: (head, stream, instance) => {
        if (head.url === "/warm-up" || instance.id.startsWith("n2")) Fakes.reply(stream, instance.id)
        else held.push(stream)
      }
    })
    const see = (status: "left" | "dead") => {
      nodes.second.control.link.notify("view", {
        epoch: 1,
        members: nodes.cluster.members.map((each) => each.id === "n1" ? { ...each, status } : each)
      })
    }
    const first = Nodes.call(nodes.second, path)
    const second = Nodes.call(nodes.second, path)
    await nodes.clock.until(() => held.length === 2)
    see("left")
    const [stream] = held
    if (stream !== undefined) Fakes.reply(stream, "finished")
    assert.strictEqual((await Promise.race([first, second])).text, "finished")
    see("dead")
    const answers = (await Promise.all([first, second])).map(({ text }) => text)
    assert.sameMembers(answers, ["finished", "n2-0"])
  })

  describe("when the warm node is unresponsive", () => {
    /** Responds immediately on the second node. The first node holds all calls except the warm-up. */
    const keeping = () => {
      const held: Array<Mux.MuxStream> = []
      const handler: Fakes.Handler = (head, stream, instance) => {
        if (head.url === "/warm-up" || instance.id.startsWith("n2")) Fakes.reply(stream, instance.id)
        else held.push(stream)
      }
      return { handler, held }
    }

    it("reroutes new calls, retries only idempotent ones and loses none", async () => {
      const { handler, held } = keeping()
      await using nodes = await warmOnFirst({ handler })
      const get = Nodes.call(nodes.second, path)
      const post = Nodes.call(nodes.second, path, { method: "POST", body: "once" })
      await nodes.clock.until(() => held.length === 2)
      nodes.first.freeze(true)
      assert.strictEqual((await get).text, "n2-0")
      for (let at = 0; at < 5; at++) {
        assert.strictEqual((await Nodes.call(nodes.second, path, { method: "POST", body: "b" })).text, "n2-0")
      }
      assert.strictEqual(await counter(nodes.second, "shoal_gateway_silent_total"), 1)
      assert.strictEqual(nodes.second.log.filter(({ fields }) => fields["node"] === "n1").length, 1)
      nodes.first.freeze(false)
      held.forEach((stream) => Fakes.reply(stream, "late"))
      assert.strictEqual((await post).text, "late")
    })

    it("runs each non-idempotent call exactly once", async () => {
      const runs: Array<string> = []
      const held: Array<() => void> = []
      await using nodes = await warmOnFirst({
        handler: ({ url }, stream, instance) => {
          if (url !== "/warm-up") runs.push(url)
          const answer = () => Fakes.reply(stream, instance.id)
          if (url === "/warm-up" || instance.id.startsWith("n2")) answer()
          else held.push(answer)
        }
      })
      const posts: Array<Promise<Nodes.Answer>> = []
      let elsewhere = 0
      const post = () => {
        const sent = Nodes.call(nodes.second, `${path}/${posts.length}`, { method: "POST" })
        posts.push(sent)
        void sent.then(({ headers }) => elsewhere += headers["x-shoal-node"] === "n2" ? 1 : 0)
      }
      post()
      await nodes.clock.until(() => held.length === 1)
      nodes.first.freeze(true)
      while (elsewhere === 0) {
        post()
        await nodes.clock.advance(5)
      }
      const before = posts.length
      nodes.first.freeze(false)
      await nodes.clock.until(() => runs.length === before)
      held.forEach((answer) => answer())
      for (const { status } of await Promise.all(posts)) assert.strictEqual(status, 200)
      assert.strictEqual(new Set(runs).size, before)
      assert.isBelow(held.length, before - 1, "some were held back until it was decided where they go")
    })

    it("waits for a slow function on a healthy node", async () => {
      const { handler, held } = keeping()
      await using nodes = await warmOnFirst({ handler })
      const slow = Nodes.call(nodes.second, path)
      await nodes.clock.until(() => held.length === 1)
      await nodes.clock.advance(20_000)
      held.forEach((stream) => Fakes.reply(stream, "slow"))
      assert.strictEqual((await slow).text, "slow")
      assert.strictEqual(await counter(nodes.second, "shoal_gateway_silent_total"), 0)
      assert.strictEqual(nodes.second.executor.started.length, 0)
    })

    it("does not wait for a peer that accepts but never completes the handshake", async () => {
      await using nodes = await warmOnFirst({ tuning: { connectMs: 60_000 } })
      nodes.first.freeze(true)
      assert.strictEqual((await Nodes.call(nodes.second, path, { method: "POST" })).headers["x-shoal-node"], "n2")
    })

    it("resumes forwarding once the node responds", async () => {
      const { handler, held } = keeping()
      await using nodes = await warmOnFirst({ handler })
      const post = Nodes.call(nodes.second, path, { method: "POST" })
      await nodes.clock.until(() => held.length === 1)
      nodes.first.freeze(true)
      assert.strictEqual((await Nodes.call(nodes.second, path)).text, "n2-0")
      nodes.first.freeze(false)
      held.forEach((stream) => Fakes.reply(stream, "late"))
      await post
      nodes.second.executor.started[0]?.end({ kind: "crashed", message: "gone" })
      await nodes.clock.until(() => nodes.second.control.count("stopped") === 1)
      assert.strictEqual((await Nodes.call(nodes.second, `${path}/warm-up`)).headers["x-shoal-node"], "n1")
    })
  })
})
