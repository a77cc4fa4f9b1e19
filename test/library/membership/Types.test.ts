/** Code that compiled against earlier releases must keep compiling. The type checker does most of the work here. */
import { assert, describe, expectTypeOf, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Broadcast from "../../../src/library/membership/Broadcast.ts"
import { type HasLeft, type InvalidMember, Membership } from "../../../src/library/membership/Membership.ts"
import { id, type MemberId } from "../../../src/library/swim/Member.ts"

const Note = Broadcast.define({ name: "note", schema: Schema.String })
const unused = Effect.die("unused")

/** Every member of the service in 0.2.0. */
const handWritten = {
  label: "fake",
  self: unused,
  members: unused,
  changes: Stream.empty,
  join: () => unused,
  leave: unused,
  forget: (_name: MemberId) => Effect.void,
  setMetadata: () => unused,
  updateMetadata: () => unused,
  setItem: () => unused,
  item: () => unused,
  ready: unused,
  conflict: unused,
  broadcast: () => unused,
  send: <A>(_member: MemberId, _definition: Broadcast.Broadcast<A>, _value: A) => Effect.void,
  messages: () => Stream.empty,
  saved: unused,
  configure: () => unused,
  params: unused,
  traffic: Stream.empty,
  health: unused,
  statistics: unused
}

const fake = Layer.succeed(Membership, handWritten)

describe("The Membership type", () => {
  it.effect("accepts an implementation without `merge`", () =>
    Effect.gen(function*() {
      const { forget, label, send }: Membership["Service"] = yield* Membership
      yield* Effect.andThen(send(id("b"), Note, "hello"), forget(id("b")))
      assert.strictEqual(label, "fake")
    }).pipe(Effect.provide(fake)))

  it.effect("lets callers use `merge` without checking for it", () =>
    Effect.gen(function*() {
      const sizes: Array<number> = []
      const service = Membership.of({
        ...handWritten,
        merge: (members) => Effect.sync(() => sizes.push(members.length))
      })
      const merged = Context.get(Context.make(Membership, service), Membership).merge([], { gossip: false })
      expectTypeOf(merged).toEqualTypeOf<Effect.Effect<void, InvalidMember | HasLeft>>()
      const { merge } = service
      const wrapped: Membership["Service"]["merge"] = (members, options) => merge(members, options)
      yield* Effect.andThen(merged, wrapped([]))
      assert.deepStrictEqual(sizes, [0, 0])
    }))
})

it("a message type's `decode` takes a name, and can be passed to `map`", () => {
  const payload = new TextEncoder().encode(`"hello"`)
  const named: Broadcast.Broadcast<string> = { ...Note, decode: (_, name = "") => Result.succeed(name) }
  assert.deepStrictEqual([payload].map(Note.decode), [Result.succeed("hello")])
  assert.deepStrictEqual(named.decode(payload, "other"), Result.succeed("other"))
})
