import { assert, describe, expect, it } from "@effect/vitest"
import * as Executor from "../../../../src/contract/protocol/Executor.ts"
import * as Gateway from "../../../../src/runtime/gateway/Gateway.ts"
import * as ScalingPolicy from "../../../../src/runtime/gateway/instances/ScalingPolicy.ts"
import * as Slot from "../../../../src/runtime/gateway/instances/Slot.ts"
import type * as Mux from "../../../../src/runtime/mux/Mux.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const hello = Fakes.manifestOf("hello")
const path = "/function/hello"

/** A handler that collects streams without responding. */
const holding = () => {
  const held: Array<Mux.MuxStream> = []
  const handler: Fakes.Handler = (_head, stream) => {
    held.push(stream)
  }
  return { held, handler }
}

/** Checks a gauge once the calls that were sent have arrived. */
const assertGauge = async (nodes: Nodes.Simulation, name: "inflight" | "queued", value: number): Promise<void> => {
  await nodes.clock.advance(0)
  assert.include((await Nodes.call(nodes.first, "/metrics")).text, `\nshoal_gateway_${name} ${value}\n`)
}

/** Starts a node whose first instance is blocked by a call. Other calls respond with the ID of their instance. */
const startBlocked = async (limits: Parameters<typeof Fakes.manifestOf>[1]) => {
  const urls: Array<string> = []
  const blocking = Promise.withResolvers<{ readonly instance: Fakes.FakeInstance; readonly stream: Mux.MuxStream }>()
  const nodes = await Nodes.simulate({
    functions: [Fakes.manifestOf("hello", limits)],
    handler: ({ url }, stream, instance) => {
      urls.push(url)
      if (url !== "/spin") return Fakes.reply(stream, instance.id)
      instance.spinning = true
      blocking.resolve({ instance, stream })
    }
  })
  const response = Nodes.call(nodes.first, `${path}/spin`)
  const { instance, stream } = await blocking.promise
  const unblock = async () => {
    instance.spinning = false
    Fakes.reply(stream, "done")
    assert.strictEqual((await response).text, "done")
  }
  return { ...nodes, instance, response, unblock, urls }
}

describe("Dispatcher", () => {
  it("starts one instance for concurrent calls and reports one cold start", async () => {
    const { handler, held } = holding()
    await using nodes = await Nodes.simulate({ handler, functions: [hello] })
    const answers = Array.from({ length: 100 }, () => Nodes.call(nodes.first, path))
    await nodes.clock.until(() => held.length === 100)
    assert.strictEqual(nodes.first.executor.started.length, 1)
    assert.strictEqual(nodes.first.control.count("locate"), 1)
    assert.strictEqual(nodes.first.control.count("started"), 1)
    for (const stream of held) Fakes.reply(stream, "x")
    const starts = (await Promise.all(answers)).map(({ headers }) => headers["x-shoal-start"])
    assert.strictEqual(starts.filter((start) => start === "prewarmed").length, 1)
    assert.strictEqual(starts.filter((start) => start === "warm").length, 99)
  })

  it("runs the function locally when the lookup times out", async () => {
    await using nodes = await Nodes.simulate({
      handler: (_head, stream) => Fakes.reply(stream, "x"),
      functions: [hello]
    })
    nodes.first.control.silent.add("locate")
    assert.strictEqual((await Nodes.call(nodes.first, path)).status, 200)
    assert.strictEqual(nodes.first.control.count("started"), 1)
  })

  it("waits for a slow lookup instead of starting a second instance", async () => {
    const handler: Fakes.Handler = (_head, stream, { id }) => Fakes.reply(stream, id)
    await using nodes = await Nodes.simulate({ handler, functions: [hello], count: 2 })
    const { clock, first, second } = nodes
    await Nodes.call(first, path)
    second.control.silent.add("locate")
    const answer = Nodes.call(second, path)
    await clock.advance(2000)
    second.control.seen("locate")[0]?.[1].end({ lease: "none", nodes: [{ id: "n1", bootId: 1 }] })
    assert.strictEqual((await answer).text, "n1-0")
  })

  it("adds instances only when all are full, and returns 429 at the limit", async () => {
    const small = Fakes.manifestOf("hello", { concurrency: 2, instances: 2 })
    const { handler, held } = holding()
    await using nodes = await Nodes.simulate({ handler, functions: [small] })
    const first = [Nodes.call(nodes.first, path), Nodes.call(nodes.first, path)]
    await nodes.clock.until(() => held.length === 2)
    assert.strictEqual(nodes.first.executor.started.length, 1)
    const second = [Nodes.call(nodes.first, path), Nodes.call(nodes.first, path)]
    await nodes.clock.until(() => held.length === 4)
    assert.strictEqual(nodes.first.executor.started.length, 2)
    const over = await Nodes.call(nodes.first, path)
    assert.strictEqual(over.status, 429)
    assert.strictEqual(over.headers["retry-after"], "1")
    assert.deepInclude(Nodes.errorOf(over), { reason: "concurrency", retryable: true })
    for (const stream of held) Fakes.reply(stream, "x")
    for (const answer of await Promise.all([...first, ...second])) assert.strictEqual(answer.status, 200)
    const after = Nodes.call(nodes.first, path)
    await nodes.clock.until(() => held.length === 5)
    held.slice(4).forEach((stream) => Fakes.reply(stream, "x"))
    assert.strictEqual((await after).status, 200)
  })

  it("does not count the wait for a cold start as overload", async () => {
    const { handler, held } = holding()
    await using nodes = await Nodes.simulate({
      handler,
      functions: [Fakes.manifestOf("hello", { concurrency: 2, instances: 1 })]
    })
    const started = Promise.withResolvers<void>()
    nodes.first.executor.gate = started.promise
    const calls = Array.from({ length: 3 }, () => Nodes.call(nodes.first, path))
    await assertGauge(nodes, "queued", 3)
    await nodes.clock.advance(2000)
    calls.push(Nodes.call(nodes.first, path))
    await assertGauge(nodes, "queued", 4)
    started.resolve()
    await nodes.clock.advance(200)
    for (const stream of held.splice(0)) Fakes.reply(stream, "x")
    await nodes.clock.advance(50)
    for (const stream of held) Fakes.reply(stream, "x")
    assert.deepStrictEqual((await Promise.all(calls)).map(({ status }) => status), [200, 200, 200, 200])
  })

  describe.each([
    { kind: "a function", options: {}, start: { isRestart: true } },
    { kind: "a single-instance function", options: { singleInstance: true as const }, start: { isRestart: true } },
    { kind: "a function on a new socket", options: {}, start: { tuning: { catchUpMs: Gateway.tuning.catchUpMs } } }
  ])("after a restart, $kind", ({ options, start }) => {
    const functions = [{ ...Fakes.manifestOf("hello", { concurrency: 2, instances: 1, timeoutMs: 60_000 }), options }]

    it("works off a backlog that exceeds the queue's size and time limits", async () => {
      const { handler, held } = holding()
      let respond = handler
      await using nodes = await Nodes.simulate({ handler: (...call) => respond(...call), functions, ...start })
      const calls = [Nodes.call(nodes.first, path), Nodes.call(nodes.first, path)]
      await nodes.clock.until(() => held.length === 2)
      for (const queued of [ScalingPolicy.maxQueue, ScalingPolicy.maxQueue + 50]) {
        while (calls.length < 2 + queued) calls.push(Nodes.call(nodes.first, path))
        await assertGauge(nodes, "queued", queued)
        await nodes.clock.advance(2000)
      }
      respond = (_head, stream) => Fakes.reply(stream, "x")
      for (const stream of held) Fakes.reply(stream, "x")
      assert.deepStrictEqual([...new Set((await Promise.all(calls)).map(({ status }) => status))], [200])
    })

    it("sheds calls again once it has had time to catch up", async () => {
      const { handler, held } = holding()
      await using nodes = await Nodes.simulate({ handler, functions, ...start })
      const running = [Nodes.call(nodes.first, path), Nodes.call(nodes.first, path)]
      await nodes.clock.until(() => held.length === 2)
      const queued = Nodes.call(nodes.first, path)
      await assertGauge(nodes, "queued", 1)
      await nodes.clock.advance(ScalingPolicy.catchUpMs + 1000)
      assert.strictEqual((await queued).status, 429)
      for (const stream of held) Fakes.reply(stream, "x")
      await Promise.all(running)
    })
  })

  it("returns 504 and cancels the call but keeps a responsive instance", async () => {
    const short = Fakes.manifestOf("hello", { timeoutMs: 60 })
    let cancelled = 0
    await using nodes = await Nodes.simulate({
      functions: [short],
      handler: (_head, stream) => {
        stream.onCancel = () => cancelled++
      }
    })
    const began = nodes.clock.now()
    const answer = await Nodes.call(nodes.first, path)
    assert.strictEqual(answer.status, 504)
    assert.strictEqual(nodes.clock.now() - began, 60)
    assert.deepInclude(Nodes.errorOf(answer), { reason: "timeout", retryable: true })
    await nodes.clock.until(() => cancelled === 1)
    assert.isUndefined(nodes.first.executor.started[0]?.stopped)
  })

  it("kills a blocked instance after a timeout and reruns its unread calls on another", async () => {
    await using blocked = await startBlocked({ timeoutMs: 5000 })
    const { clock, first: node, instance } = blocked
    await clock.advance(3000)
    const unread = Promise.all(["/a", "/b"].map((url) => Nodes.call(node, path + url, { method: "POST" })))
    await assertGauge(blocked, "inflight", 3)
    await clock.advance(1900)
    assert.strictEqual(instance.inflight, 3, "POST calls stay until the instance is killed")
    await clock.advance(200)
    assert.strictEqual((await blocked.response).status, 504)
    assert.strictEqual(instance.stopped, "spinning")
    for (const response of await unread) assert.include(response, { status: 200, text: `${node.id}-1` })
    assert.sameMembers(blocked.urls, ["/spin", "/a", "/b"])
    assert.lengthOf(node.executor.started, 2)
  })

  it("moves idempotent calls from a blocked instance to a new one", async () => {
    await using blocked = await startBlocked({})
    const { clock, first: node, instance } = blocked
    await clock.advance(2 * Slot.quietMs)
    const moved = Array.from({ length: 30 }, (_, i) => Nodes.call(node, path, { method: i % 3 === 0 ? "PUT" : "GET" }))
    await assertGauge(blocked, "inflight", 31)
    await clock.advance(Slot.stuckMs + 20)
    const responses = [...await Promise.all(moved), await Nodes.call(node, path, { method: "POST" })]
    for (const response of responses) assert.include(response, { status: 200, text: `${node.id}-1` })
    assert.lengthOf(node.executor.started, 2)
    assert.isUndefined(instance.stopped, "the blocking call has not timed out")
    await blocked.unblock()
  })

  it("queues calls for a briefly blocked instance without starting another", async () => {
    await using blocked = await startBlocked({})
    const { clock, first: node, instance } = blocked
    await clock.advance(2 * Slot.quietMs)
    const sent = Nodes.call(node, `${path}/sent`, { method: "POST" })
    await assertGauge(blocked, "inflight", 2)
    await clock.advance(Slot.doubtMs + 10)
    const queued = Nodes.call(node, `${path}/queued`, { method: "POST" })
    await assertGauge(blocked, "queued", 1)
    await clock.advance(Slot.doubtMs)
    await blocked.unblock()
    for (const { text } of await Promise.all([sent, queued])) assert.strictEqual(text, instance.id)
    assert.lengthOf(node.executor.started, 1)
    assert.deepStrictEqual(blocked.urls, ["/spin", "/sent", "/queued"])
  })

  it("queues calls for a blocked instance when the instance limit is reached", async () => {
    await using blocked = await startBlocked({ instances: 1 })
    const { clock, first: node, instance } = blocked
    await clock.advance(2 * Slot.quietMs)
    const first = Nodes.call(node, path)
    await assertGauge(blocked, "inflight", 2)
    await clock.advance(2 * Slot.stuckMs)
    const second = Nodes.call(node, path)
    await assertGauge(blocked, "queued", 2)
    await blocked.unblock()
    for (const { text } of await Promise.all([first, second])) assert.strictEqual(text, instance.id)
    assert.lengthOf(node.executor.started, 1)
  })

  it("returns 500 when the handler throws and shows the exception only in the log", async () => {
    await using nodes = await Nodes.simulate({
      functions: [hello],
      handler: (_head, stream) => stream.error("handler-error", "secret detail")
    })
    const answer = await Nodes.call(nodes.first, path, { headers: { "X-Call-Id": "c9" } })
    assert.strictEqual(answer.status, 500)
    assert.deepInclude(Nodes.errorOf(answer), { component: "executor", reason: "handler-error", callId: "c9" })
    assert.notInclude(answer.text, "secret")
    const line = nodes.first.log.find(({ message }) => message === "a function failed")
    assert.deepInclude(line?.fields, { callId: "c9", cause: "secret detail" })
  })

  it("returns 502 with the exit reason and removes the route when an instance dies", async () => {
    await using nodes = await Nodes.simulate({
      functions: [hello],
      handler: (_head, _stream, instance) => instance.end({ kind: "out-of-memory", message: "over 128 MiB" })
    })
    const answer = await Nodes.call(nodes.first, path, { method: "POST" })
    assert.strictEqual(answer.status, 502)
    assert.deepInclude(Nodes.errorOf(answer), { reason: "out-of-memory", retryable: false })
    await nodes.clock.until(() => nodes.first.control.count("stopped") === 1)
  })

  it("returns 502, releases the lease and backs off after a failed start", async () => {
    await using nodes = await Nodes.simulate({
      functions: [hello],
      handler: (_head, stream) => Fakes.reply(stream, "x")
    })
    const { control, executor } = nodes.first
    executor.failure = new Executor.StartError({ reason: "import-failed", message: "line 1" })
    const answers = await Promise.all([Nodes.call(nodes.first, path), Nodes.call(nodes.first, path)])
    for (const answer of answers) {
      assert.strictEqual(answer.status, 502)
      assert.strictEqual(Nodes.errorOf(answer)["reason"], "start-failed")
    }
    await nodes.clock.advance(0)
    assert.isEmpty(nodes.cluster.leases)
    assert.include(answers[0].text, "the function failed to start (import-failed); see the logs on n1")
    assert.strictEqual((await Nodes.call(nodes.first, path)).status, 502)
    assert.strictEqual(control.count("bundle"), 1)
    executor.failure = undefined
    await nodes.clock.advance(200)
    assert.strictEqual((await Nodes.call(nodes.first, path)).status, 200)
  })

  for (const [reason, level] of [["import-failed", "error"], ["stopped", "info"], ["closed", "info"]] as const) {
    it(`logs a start that ends with ${reason} as ${level}`, async () => {
      await using nodes = await Nodes.simulate({ functions: [hello], handler: () => {} })
      nodes.first.executor.failure = new Executor.StartError({ reason, message: "the cause" })
      await Nodes.call(nodes.first, path)
      assert.strictEqual(nodes.first.log.find(({ message }) => message === "could not start an instance")?.level, level)
    })
  }

  it("doubles the backoff after each failed start, up to five seconds", async () => {
    await using nodes = await Nodes.simulate({ functions: [hello], handler: () => {} })
    const { clock, first: { control, executor } } = nodes
    executor.failure = new Executor.StartError({ reason: "import-failed", message: "line 1" })
    const began = clock.now()
    const starts: Array<number> = []
    while (starts.length < 8) {
      assert.strictEqual((await Nodes.call(nodes.first, path)).status, 502)
      if (control.count("bundle") > starts.length) starts.push(clock.now() - began)
      await clock.advance(100)
    }
    assert.deepStrictEqual(starts, [0, 200, 600, 1400, 3000, 6200, 11_200, 16_200])
  })

  it("stops an instance once it has been idle for its timeout", async () => {
    await using nodes = await Nodes.simulate({
      functions: [Fakes.manifestOf("hello", { idleMs: 60_000 })],
      handler: (_head, stream) => Fakes.reply(stream, "x")
    })
    const { clock, first: { executor } } = nodes
    for (let calls = 0; calls < 2; calls++) {
      await Nodes.call(nodes.first, path)
      await clock.advance(59_999)
      assert.deepStrictEqual(executor.started.map(({ stopped }) => stopped), [undefined])
    }
    await clock.advance(1001)
    assert.strictEqual(executor.started[0]?.stopped, "idle")
  })

  it("retries a start after repairing a corrupt bundle", async () => {
    await using nodes = await Nodes.simulate({
      functions: [hello],
      handler: (_head, stream) => Fakes.reply(stream, "x")
    })
    const { control, executor } = nodes.first
    executor.failure = new Executor.StartError({ reason: "import-failed", message: "cut off" })
    control.repair = () => {
      executor.failure = undefined
      return true
    }
    assert.strictEqual((await Nodes.call(nodes.first, path)).status, 200)
    assert.strictEqual(control.count("repair"), 1)
  })

  it("returns 413 for an oversized body with or without Content-Length", async () => {
    const small = Fakes.manifestOf("hello", { bodyBytes: 1000 })
    let calls = 0
    await using nodes = await Nodes.simulate({
      functions: [small],
      handler: (_head, stream) => {
        calls++
        stream.onData = (chunk) => stream.consumed(chunk.length)
        stream.onEnd = () => Fakes.reply(stream, "x")
      }
    })
    const announced = await Nodes.call(nodes.first, path, { method: "POST", body: "x".repeat(1001) })
    assert.strictEqual(announced.status, 413)
    assert.strictEqual(calls, 0)
    const chunked = await Nodes.call(nodes.first, path, {
      method: "POST",
      headers: { "Transfer-Encoding": "chunked" },
      body: "x".repeat(1001)
    })
    assert.strictEqual(chunked.status, 413)
    assert.strictEqual(Nodes.errorOf(chunked)["reason"], "body-too-large")
    assert.strictEqual((await Nodes.call(nodes.first, path, { method: "POST", body: "x".repeat(1000) })).status, 200)
  })

  it("applies backpressure to a large response", async () => {
    const total = 20 * 1024 * 1024
    const chunk = new Uint8Array(64 * 1024).fill(120)
    let written = 0
    await using nodes = await Nodes.simulate({
      functions: [hello],
      handler: (_head, stream) => {
        stream.head(Fakes.bytesOf("{\"status\":200,\"headers\":[]}"))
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
    const response = await Nodes.open(nodes.first, path)
    response.pause()
    // With no reader, the writer stalls once the window and socket buffers are full.
    await nodes.clock.advance(1000)
    assert.isBelow(written, total)
    let read = 0
    for await (const part of response) read += part.length
    assert.strictEqual(read, total)
  })

  it("applies backpressure to a large request body and delivers all of it", async () => {
    const total = 5 * 1024 * 1024
    let received = 0
    let go: () => void = () => {}
    await using nodes = await Nodes.simulate({
      functions: [hello],
      handler: (_head, stream) => {
        let owed = 0
        stream.onData = (chunk) => {
          received += chunk.length
          owed += chunk.length
        }
        go = () => {
          stream.consumed(owed)
          stream.onData = (chunk) => {
            received += chunk.length
            stream.consumed(chunk.length)
          }
        }
        stream.onEnd = () => Fakes.reply(stream, String(received))
      }
    })
    const answer = Nodes.call(nodes.first, path, { method: "POST", body: new Uint8Array(total) })
    await nodes.clock.until(() => received === 256 * 1024)
    go()
    assert.strictEqual((await answer).text, String(total))
  })

  it("aborts a response that fails midway", async () => {
    await using nodes = await Nodes.simulate({
      functions: [hello],
      handler: (_head, stream) => {
        stream.head(Fakes.bytesOf("{\"status\":200,\"headers\":[]}"))
        stream.write(Fakes.bytesOf("begun"))
        setImmediate(() => setImmediate(() => setImmediate(() => stream.error("handler-error", "late"))))
      }
    })
    const answer = await Nodes.call(nodes.first, path)
    assert.strictEqual(answer.text, "begun")
    assert.isTrue(answer.cut)
  })

  it("returns 502 for invalid heads and enforces Content-Length", async () => {
    const heads = new Map([
      ["/status", "{\"status\":42,\"headers\":[]}"],
      ["/name", "{\"status\":200,\"headers\":[[\"a b\",\"c\"]]}"],
      ["/value", "{\"status\":200,\"headers\":[[\"a\",\"b\\r\\nX: y\"]]}"],
      ["/junk", "junk"],
      ["/long", "{\"status\":200,\"headers\":[[\"content-length\",\"3\"]]}"]
    ])
    await using nodes = await Nodes.simulate({
      functions: [hello],
      handler: (head, stream) => {
        stream.head(Fakes.bytesOf(heads.get(head.url) ?? ""))
        stream.write(Fakes.bytesOf("ab"))
        if (head.url !== "/long") return stream.end()
        setImmediate(() =>
          setImmediate(() =>
            setImmediate(() => {
              stream.write(Fakes.bytesOf("cdefg"))
              stream.end()
            })
          )
        )
      }
    })
    for (const bad of ["/status", "/name", "/value", "/junk"]) {
      const answer = await Nodes.call(nodes.first, path + bad)
      assert.strictEqual(answer.status, 502, bad)
      assert.strictEqual(Nodes.errorOf(answer)["reason"], "bad-reply")
    }
    const long = await Nodes.call(nodes.first, `${path}/long`)
    assert.isTrue(long.cut)
    assert.isAtMost(long.text.length, 3)
  })

  it("stops a removed function's idle instance and removes its route", async () => {
    const idle = Fakes.manifestOf("hello", { idleMs: 1000 })
    await using nodes = await Nodes.simulate({
      functions: [idle],
      handler: (_head, stream) => Fakes.reply(stream, "x")
    })
    await Nodes.call(nodes.first, path)
    const [instance] = nodes.first.executor.started
    nodes.cluster.functions = []
    nodes.push()
    await nodes.clock.until(() => instance?.stopped === "idle")
    assert.strictEqual(nodes.first.control.count("stopped"), 1)
    assert.strictEqual((await Nodes.call(nodes.first, path)).status, 404)
  })

  it("samples a lightly used instance only occasionally, and scales it up as soon as a burst arrives", async () => {
    const { handler, held } = holding()
    await using nodes = await Nodes.simulate({ handler, functions: [Fakes.manifestOf("hello", { instances: 2 })] })
    const { started } = nodes.first.executor
    const callOnce = async (): Promise<void> => {
      const answer = Nodes.call(nodes.first, path)
      await nodes.clock.until(() => held.length > 0)
      await nodes.clock.advance(40)
      for (const stream of held.splice(0)) Fakes.reply(stream, "x")
      await answer
    }
    await callOnce()
    const load = { samples: 0, utilization: 0.05 }
    const get = (): number => {
      load.samples++
      return load.utilization
    }
    Object.defineProperty(Object.assign(started[0] ?? {}, { costMs: 10 }), "utilization", { get })
    for (let count = 0; count < 50; count++) await callOnce()
    assert.isAtMost(load.samples, 10)

    load.utilization = 1
    const answers = Array.from({ length: 20 }, () => Nodes.call(nodes.first, path))
    await nodes.clock.until(() => held.length === 20)
    await nodes.clock.advance(240)
    assert.strictEqual(started.length, 2)
    for (const stream of held) Fakes.reply(stream, "x")
    await Promise.all(answers)
  })

  it("scales a busy function only onto idle cores, on its own node and on a peer", async () => {
    const { handler, held } = holding()
    const functions = [Fakes.manifestOf("hello", { instances: 2 })]
    await using nodes = await Nodes.simulate({ count: 2, handler, functions })
    const executors = nodes.nodes.map(({ executor }) => executor)
    const idle = new Set<object>()
    for (const executor of executors) {
      Object.assign(executor, { judgeCores: () => idle.has(executor) ? "idle" : "busy" })
    }
    const countAfter = async (ms: number) => {
      for (let left = ms; left > 0; left -= 50) {
        for (const each of executors.flatMap(({ started }) => started)) {
          Object.assign(each, { costMs: 10, utilization: 1 })
        }
        await nodes.clock.advance(50)
      }
      return executors.map(({ started }) => started.length)
    }

    // The calls stay open until the nodes close.
    void Promise.allSettled(Array.from({ length: 40 }, () => Nodes.call(nodes.first, path)))
    await nodes.clock.until(() => held.length > 0)
    expect(await countAfter(3000)).toEqual([1, 0])
    idle.add(nodes.first.executor)
    expect(await countAfter(1000)).toEqual([2, 0])
    for (const executor of executors) idle.add(executor)
    expect((await countAfter(2000))[1]).toBeGreaterThan(0)
  })
})
