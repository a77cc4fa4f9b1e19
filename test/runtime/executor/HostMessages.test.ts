import { assert, describe, it } from "@effect/vitest"
import { Duplex, PassThrough } from "node:stream"
import { setImmediate as nextTurn } from "node:timers/promises"
import * as Control from "../../../src/runtime/executor/channel/Control.ts"
import * as HostMessages from "../../../src/runtime/executor/channel/HostMessages.ts"
import * as Output from "../../../src/runtime/executor/process/Output.ts"

const lineWith = (fields: object = {}) => ({
  _tag: "Line",
  id: 1,
  line: { level: "info", text: "hello", at: 0, dropped: 0, ...fields }
})

const lineOf = (message: Control.FromSandbox | undefined): Control.Line => {
  assert(message?._tag === "Line")
  return message.line
}

describe("HostMessages", () => {
  it.each([
    null,
    "Ready",
    [],
    { _tag: "Heap", heap: -1, buffers: 0 },
    { _tag: "Heap", heap: 1 },
    { _tag: "Exiting", code: "1" },
    { _tag: "Memory", id: 1, mb: 1 },
    { _tag: "Group", id: 1, pid: 4242 },
    { _tag: "Child", id: 1, pid: 4242, runs: true },
    { _tag: "Prepared", id: 1 },
    { _tag: "Listening", id: 1, host: "127.0.0.1", port: 1 },
    { _tag: "Exit", id: 1, kind: "crashed", message: "m", lacksRoom: true },
    { _tag: "Retired", id: 1 },
    { _tag: "Line", id: 1, line: null },
    lineWith({ level: "constructor" }),
    lineWith({ text: ["a"] }),
    lineWith({ at: Infinity }),
    lineWith({ dropped: -1 }),
    lineWith({ dropped: 1e300 })
  ].map((message) => [message]))("ignores the invalid message %#", (message) => {
    assert.isUndefined(HostMessages.make()(message))
  })

  it("keeps a log line from naming another function, growing, or sorting after later lines", () => {
    const long = "x".repeat(100_000)
    const sent = lineWith({ name: "other", version: "v", instance: "i", text: long, callId: long, at: 1e18 })
    const line = lineOf(HostMessages.make()(sent))
    assert.hasAllKeys(line, ["at", "callId", "dropped", "level", "text"])
    assert.deepStrictEqual([line.text.length, line.callId?.length], [Control.MaxLine + 1, 128])
    assert.isBelow(line.at, 1e13)
  })

  it("passes each event once, and without a thread ID", () => {
    const decode = HostMessages.make()
    assert.deepStrictEqual(decode({ _tag: "Ready", thread: 1 }), { _tag: "Ready" })
    assert.isUndefined(decode({ _tag: "Ready", thread: 2 }))
  })

  it("drops a flood of lines, and counts them on the next line", () => {
    const decode = HostMessages.make()
    let [sent, passed] = [0, 0]
    for (; sent === passed && sent < 100_000; sent++) if (decode(lineWith()) !== undefined) passed++
    assert.isAbove(passed, Control.LineBurst)
    assert.isBelow(passed, sent)
    let next: Control.FromSandbox | undefined
    for (; next === undefined; sent++) next = decode(lineWith())
    assert.strictEqual(lineOf(next).dropped, sent - passed - 1)
  })

  it("applies the same rules to an app's message pipe", async () => {
    const [pipe, received] = [new PassThrough(), new Array<string>()]
    Output.readMessages(pipe, ({ _tag }) => received.push(_tag))
    const retired = { _tag: "Retired", cause: "" }
    pipe.write(
      [lineWith({ level: "x" }), retired, retired, lineWith()].map((_) => `${JSON.stringify(_)}\n{\n`).join("")
    )
    await nextTurn()
    assert.deepStrictEqual(received, ["Retired", "Line"])
  })

  it("stops reading from an instance until it has read what the node sent", async () => {
    let finishWrite = () => {}
    const socket = new Duplex({ read: () => {}, write: (_, __, done) => void (finishWrite = done) }).resume()
    socket.write(Buffer.alloc(16 * 1024 * 1024))
    HostMessages.throttle(socket, 64)
    assert.isFalse(socket.isPaused())
    HostMessages.throttle(socket, 1)
    assert.isTrue(socket.isPaused())
    finishWrite()
    await nextTurn()
    assert.isFalse(socket.isPaused())
  })
})
