import { assert, describe, it } from "@effect/vitest"
import type * as Http from "node:http"
import { maxStreams } from "../../../../src/runtime/gateway/admin/AdminRelay.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const start = async () => {
  const nodes = await Nodes.start({ functions: [], handler: () => {} })
  const { control } = nodes.first
  control.silent.add("admin")
  const asked = () => control.seen("admin").map(([, reply]) => reply)
  const canceled = () => asked().filter(({ isCanceled }) => isCanceled).length
  /** Starts a streaming response to the latest request. */
  const begin = () => {
    const reply = asked().at(-1) ?? assert.fail("no request")
    reply.write({ status: 200, contentType: "application/x-ndjson" })
    return reply
  }
  const follow = async () => {
    const before = asked().length
    const response = Nodes.open(nodes.first, "/system/logs")
    await Nodes.until(() => asked().length > before)
    const reply = begin()
    return [await response, reply] as const
  }
  return { nodes, follow, asked, begin, canceled, [Symbol.asyncDispose]: () => nodes[Symbol.asyncDispose]() }
}

describe("a streaming admin response", () => {
  it("is relayed and acknowledged chunk by chunk", async () => {
    await using world = await start()
    const [response, reply] = await world.follow()
    assert.strictEqual(response.headers["content-type"], "application/x-ndjson")
    const read = new Promise<void>((done) => reply.write(Fakes.bytesOf("one\n"), done))
    const [first] = await new Promise<Array<Buffer>>((done) => response.once("data", (chunk) => done([chunk])))
    assert.strictEqual(first?.toString(), "one\n")
    await read
    assert.isFalse(reply.isCanceled)
    const rest = Nodes.read(response)
    reply.write(Fakes.bytesOf("two\n"))
    reply.end(true)
    const { cut, text } = await rest
    assert.deepStrictEqual([text, cut], ["two\n", false])
  })

  it("is aborted when its source fails", async () => {
    await using world = await start()
    const [response, reply] = await world.follow()
    const whole = Nodes.read(response)
    reply.write(Fakes.bytesOf("one\n"))
    reply.end(false)
    assert.isTrue((await whole).cut)
  })

  it("is canceled when the client disconnects, even before it starts", async () => {
    await using world = await start()
    const [response, reply] = await world.follow()
    response.destroy()
    await Nodes.until(() => reply.isCanceled)
    const head = await new Promise<Nodes.Answer>((done) => {
      void Nodes.call(world.nodes.first, "/system/logs", { method: "HEAD" }).then(done)
      void Nodes.until(() => world.asked().length === 2).then(world.begin)
    })
    assert.deepStrictEqual([head.status, head.text], [200, ""])
    await Nodes.until(() => world.canceled() === 2)
  })

  it("is rejected over the stream limit without blocking other requests", async () => {
    await using world = await start()
    const open: Array<Http.IncomingMessage> = []
    while (open.length < maxStreams) open.push((await world.follow())[0])
    const [refused] = await world.follow()
    assert.strictEqual(refused.statusCode, 503)
    const answer = await Nodes.read(refused)
    assert.strictEqual(Nodes.errorOf(answer)["reason"], "no-capacity")
    open[0]?.destroy()
    await Nodes.until(() => world.canceled() === 2)
    assert.strictEqual((await world.follow())[0].statusCode, 200)
    for (const response of open) response.destroy()
  })
})
