import { assert, describe, it } from "@effect/vitest"
import type * as Http from "node:http"
import type * as Link from "../../../src/functions/protocol/Link.ts"
import { maxStreams } from "../../../src/gateway/admin/AdminRelay.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const start = async () => {
  const nodes = await Nodes.start({ functions: [], handler: () => {} })
  const { control } = nodes.first
  control.silent.add("Admin")
  const asked = () => control.seen.filter((message) => message._tag === "Admin")
  const told = <Tag extends Link.ToControl["_tag"]>(tag: Tag) =>
    control.seen.filter((message): message is Link.ToControl & { readonly _tag: Tag } => message._tag === tag)
  /** Starts a streaming response to the latest request. */
  const begin = (): number => {
    const id = asked().at(-1)?.id ?? 0
    control.port.post({
      _tag: "AdminReply",
      id,
      status: 200,
      contentType: "application/x-ndjson",
      body: new Uint8Array(0),
      continues: true
    })
    return id
  }
  const part = (id: number, text: string) => control.port.post({ _tag: "AdminPart", id, body: Fakes.bytesOf(text) })
  const end = (id: number, whole: boolean) => control.port.post({ _tag: "AdminEnd", id, whole })
  const follow = async (): Promise<readonly [Http.IncomingMessage, number]> => {
    const before = asked().length
    const response = Nodes.open(nodes.first, "/system/logs")
    await Nodes.until(() => asked().length > before)
    const id = begin()
    return [await response, id]
  }
  return { nodes, follow, asked, begin, part, end, told, [Symbol.asyncDispose]: () => nodes[Symbol.asyncDispose]() }
}

describe("a streaming admin response", () => {
  it("is relayed and acknowledged chunk by chunk", async () => {
    await using world = await start()
    const [response, id] = await world.follow()
    assert.strictEqual(response.headers["content-type"], "application/x-ndjson")
    world.part(id, "one\n")
    const [first] = await new Promise<Array<Buffer>>((done) => response.once("data", (chunk) => done([chunk])))
    assert.strictEqual(first?.toString(), "one\n")
    await Nodes.until(() => world.told("Taken").length === 1)
    assert.deepStrictEqual(world.told("Taken"), [{ _tag: "Taken", question: id, bytes: 4 }])
    const rest = Nodes.read(response)
    world.part(id, "two\n")
    world.end(id, true)
    const { cut, text } = await rest
    assert.deepStrictEqual([text, cut], ["two\n", false])
  })

  it("is aborted when its source fails", async () => {
    await using world = await start()
    const [response, id] = await world.follow()
    const whole = Nodes.read(response)
    world.part(id, "one\n")
    world.end(id, false)
    assert.isTrue((await whole).cut)
  })

  it("is canceled when the client disconnects, even before it starts", async () => {
    await using world = await start()
    const [response, id] = await world.follow()
    response.destroy()
    await Nodes.until(() => world.told("Gone").some(({ question }) => question === id))
    const head = await new Promise<Nodes.Answer>((done) => {
      void Nodes.call(world.nodes.first, "/system/logs", { method: "HEAD" }).then(done)
      void Nodes.until(() => world.asked().length === 2).then(world.begin)
    })
    assert.deepStrictEqual([head.status, head.text], [200, ""])
    await Nodes.until(() => world.told("Gone").length === 2)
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
    await Nodes.until(() => world.told("Gone").length === 2)
    assert.strictEqual((await world.follow())[0].statusCode, 200)
    for (const response of open) response.destroy()
  })
})
