import { afterEach, assert, describe, it, vi } from "@effect/vitest"
import { MessageChannel } from "node:worker_threads"
import * as Channel from "../../src/os/Channel.ts"

interface Api {
  readonly say: Channel.Notification<string>
  readonly work: Channel.Request<number, string, string, "done">
}

/** Connects a caller to a handler that records its messages, and leaves the requests open. */
const setup = (isHandled = true) => {
  const sent: Array<Channel.Message[0]> = []
  const post = (to: () => Pick<typeof caller, "receive">) => (message: Channel.Message) => {
    sent.push(message[0])
    to().receive(structuredClone(message))
  }
  const caller: Channel.Channel<Api, unknown> = new Channel.Channel(post(() => handler))
  const handler: Channel.Channel<unknown, Api> = new Channel.Channel(post(() => caller))
  const replies: Array<Channel.Reply<Api["work"]>> = []
  const seen: Array<unknown> = []
  const results: Array<unknown> = []
  const handle = () =>
    handler.handle({
      say: (text) => seen.push(text),
      work: (input, reply) => {
        seen.push(input)
        replies.push(reply)
        reply.onCancel = (reason) => seen.push(`canceled ${input}: ${reason}`)
      }
    })
  if (isHandled) handle()
  const work = (input: number, options: Channel.Options<Api["work"]> = {}) =>
    caller.request("work", input, options, (result) => results.push([input, result]))
  return { caller, handle, replies, results, seen, sent, work }
}

afterEach(() => void vi.useRealTimers())

describe("Channel", () => {
  it("matches responses to requests, and delivers each only once", () => {
    const { replies, results, work } = setup()
    work(1)
    work(2)
    replies[1]?.end("two")
    replies[0]?.end("one")
    replies[0]?.end("again")
    assert.deepStrictEqual(results, [[2, "two"], [1, "one"]])
  })

  it("keeps the requests of the two directions apart on a real port", async () => {
    const { port1, port2 } = new MessageChannel()
    const ends = [port1, port2].map((port, at) => {
      const channel = new Channel.Channel<Api, Api>((message) => port.postMessage(message))
      channel.handle({ work: (input, reply) => reply.end(`${input} from ${at}`) })
      port.on("message", channel.receive)
      return channel
    })
    assert.deepStrictEqual(await Promise.all(ends.map((end, at) => end.ask("work", at))), ["0 from 1", "1 from 0"])
    port1.close()
  })

  it("cancels a request that times out, and drops its late response", () => {
    vi.useFakeTimers()
    const { replies, results, seen, work } = setup()
    work(1, { timeoutMs: 100 })
    vi.advanceTimersByTime(99)
    assert.deepStrictEqual(results, [])
    vi.advanceTimersByTime(2)
    replies[0]?.end("late")
    assert.deepStrictEqual(results, [[1, undefined]])
    assert.deepStrictEqual(seen, [1, "canceled 1: undefined"])
  })

  it("prefers a response that is read in the same turn as the timeout", () => {
    vi.useFakeTimers()
    const { replies, results, work } = setup()
    work(1, { timeoutMs: 100 })
    setTimeout(() => replies[0]?.end("just in time"), 100)
    vi.runAllTimers()
    assert.deepStrictEqual(results, [[1, "just in time"]])
  })

  it("leaves no timer behind after a response, a chunk or a cancellation", () => {
    vi.useFakeTimers()
    const { replies, work } = setup()
    const calls = [0, 1, 2].map((input) => work(input, { timeoutMs: 100, onChunk: () => {} }))
    replies[0]?.end("")
    replies[1]?.write("")
    calls[2]?.cancel()
    assert.strictEqual(vi.getTimerCount(), 0)
  })

  it("ignores the response after cancel, but waits for it after stop", () => {
    const { replies, results, seen, work } = setup()
    work(1).cancel("done")
    work(2).stop()
    assert.deepStrictEqual(seen, [1, "canceled 1: done", 2, "canceled 2: undefined"])
    for (const reply of replies) reply.end(String(reply.isCanceled))
    assert.deepStrictEqual(results, [[2, "true"]])
  })

  it("tells the writer when each chunk is read, and releases it on cancellation", () => {
    const { replies: all, work } = setup()
    const chunks: Array<readonly [string, () => void]> = []
    const read: Array<string> = []
    const call = work(1, { onChunk: (...chunk) => chunks.push(chunk) })
    const write = (text: string) => all[0]?.write(text, () => read.push(text))
    for (const text of ["a", "b", "c"]) write(text)
    assert.deepStrictEqual(read, [])
    chunks[0]?.[1]()
    assert.deepStrictEqual(read, ["a"])
    call.cancel()
    write("d")
    assert.deepStrictEqual(read, ["a", "b", "c", "d"])
    assert.deepStrictEqual(chunks.map(([text]) => text), ["a", "b", "c"])
  })

  it("sends batched requests in one message, and their responses in another", () => {
    vi.useFakeTimers()
    const { replies, results, seen, sent, work } = setup()
    const calls = [1, 2, 3].map((input) => work(input, { isBatched: true }))
    calls[2]?.cancel()
    vi.runAllTimers()
    assert.deepStrictEqual(seen, [1, 2, 3, "canceled 3: undefined"])
    for (const reply of replies) reply.end("ok")
    vi.runAllTimers()
    assert.deepStrictEqual(results, [[1, "ok"], [2, "ok"]])
    assert.deepStrictEqual(sent, ["batch", "batch"])
  })

  it("holds messages, in order, until they have a handler", () => {
    const { caller, handle, seen, work } = setup(false)
    caller.notify("say", "first")
    work(1).cancel("done")
    caller.notify("say", "last")
    handle()
    assert.deepStrictEqual(seen, ["first", 1, "canceled 1: done", "last"])
  })

  it("drops the oldest messages when too many are held", () => {
    const { caller, handle, seen } = setup(false)
    for (let at = 0; at < Channel.maxHeld + 10; at++) caller.notify("say", String(at))
    handle()
    assert.deepStrictEqual([seen.length, seen[0]], [Channel.maxHeld, "10"])
  })

  it("fails requests over the limit at once, and recovers", () => {
    const { replies, results, work } = setup()
    for (let at = 0; at <= Channel.maxPending; at++) work(at)
    assert.deepStrictEqual(results, [[Channel.maxPending, undefined]])
    replies[0]?.end("")
    work(-1)
    assert.strictEqual(replies.length, Channel.maxPending + 1)
  })

  it("limits batched requests separately", () => {
    const caller = new Channel.Channel<Api, unknown>(() => {})
    let refused = 0
    const work = (isBatched: boolean) => caller.request("work", 0, { isBatched }, () => refused++)
    const first = work(true)
    for (let at = 0; at < Channel.maxBatched; at++) work(true)
    assert.strictEqual(refused, 1)
    work(false)
    first.cancel()
    work(true)
    assert.strictEqual(refused, 1)
  })

  it("ends pending and later requests when it closes", () => {
    const { caller, results, work } = setup()
    work(1)
    caller.close()
    work(2)
    assert.deepStrictEqual(results, [[1, undefined], [2, undefined]])
  })
})
