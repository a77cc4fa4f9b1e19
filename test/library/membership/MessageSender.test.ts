import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Broadcast from "../../../src/library/membership/Broadcast.ts"
import * as Member from "../../../src/library/swim/Member.ts"
import { Cluster } from "./Cluster.ts"
import { transportOf } from "./LargeJoin.ts"

const Note = Broadcast.define({ name: "note", schema: Schema.String, compress: true })
const large = "lorem ipsum ".repeat(500)
const exceptC: Broadcast.Audience = { where: ({ id }) => id !== "c" }

const setup = () => {
  const cluster = new Cluster({ conditions: { loss: 0.05 } })
  const start = (name: string, ip: string, compression = true) => {
    const node = cluster.start(name, ip, { join: ["10.0.0.1:7946"], compression }, transportOf(cluster, ip))
    const got: Array<string> = []
    cluster.world.fork(
      Stream.runForEach(node.service.messages(Note), ({ value }) => Effect.sync(() => got.push(value)))
    )
    cluster.world.runFor(2000)
    return { ...node, got }
  }
  return { cluster, start, a: start("a", "10.0.0.1"), b: start("b", "10.0.0.2"), c: start("c", "10.0.0.3") }
}

describe("A filtered broadcast", () => {
  it("reaches only the matching members, once each, in a burst", () => {
    const { a, b, c, cluster } = setup()
    const values = Array.from({ length: 400 }, (_, i) => String(i))
    cluster.run(Effect.forEach(values, (value) => a.service.broadcast(Note, value, exceptC), { concurrency: 400 }))
    cluster.world.runFor(1000)
    assert.sameMembers(a.got, values)
    assert.deepStrictEqual([b.got, c.got], [a.got, []])
  })

  it("succeeds if a recipient has crashed or no member matches", () => {
    const { a, b, cluster } = setup()
    cluster.kill(b)
    cluster.run(a.service.broadcast(Note, "none", { where: () => false }))
    cluster.run(a.service.broadcast(Note, "some", exceptC))
    assert.deepStrictEqual(a.got, ["some"])
  })
})

describe("A large message", () => {
  it("is compressed for broadcast and send", () => {
    const { a, b, c, cluster } = setup()
    cluster.run(a.service.broadcast(Note, large))
    cluster.run(a.service.send(Member.id("b"), Note, large))
    cluster.run(a.service.broadcast(Note, large, exceptC))
    cluster.world.runFor(2000)
    assert.deepStrictEqual([b.got, c.got], [[large, large, large], [large]])
  })

  it("reaches no member if it exceeds 16 KiB or a recipient restarts without compression", () => {
    const { a, b, c, cluster, start } = setup()
    const errorOf = (value: string, audience?: Broadcast.Audience) =>
      cluster.run(Effect.flip(a.service.broadcast(Note, value, audience)))._tag
    assert.strictEqual(errorOf(large.repeat(3)), "MessageTooLarge")
    cluster.run(a.service.send(Member.id("b"), Note, large))
    cluster.kill(b)
    start("b", b.ip, false)
    assert.deepStrictEqual([errorOf(large), errorOf(large, exceptC)], ["MessageTooLarge", "MessageTooLarge"])
    cluster.world.runFor(2000)
    assert.deepStrictEqual([a.got, c.got], [[], []])
  })
})
