/** Runs members with a custom identity, conflict rule and codec over UDP alone.
 *
 * Run: node examples/06-custom-member.ts
 *
 * Expected output:
 *   the hub sees pump, generation 1
 *   the hub sees pump, generation 2
 *   generation 1 stops with NameConflict
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { deserialize, serialize } from "node:v8"
import { Codec, Identity, Membership, MembershipConfig, Message, NodeTransport, Transport } from "shoal"

/** A replacement device takes over its predecessor's name, even while the predecessor is running. */
const Device = Identity.define({
  schema: Schema.Struct({ slot: Schema.String, generation: Schema.Int }),
  name: ({ slot }) => slot,
  wins: (self, other) => self.generation > other.generation
})

const toMessage = Schema.decodeUnknownResult(Message.Message)
const codec = Codec.make({
  name: "v8",
  encode: serialize,
  // Copy the input: its buffer is reused, and `deserialize` returns views into it.
  decode: (bytes) => toMessage(deserialize(Uint8Array.from(bytes)))
})

const start = Effect.fn("start")(function*(slot: string, generation: number, join: ReadonlyArray<string>) {
  const layer = Membership.layer({ ...Device.of({ slot, generation }), bind: "127.0.0.1:0", join }).pipe(
    Layer.provide([NodeTransport.layerUdp, MembershipConfig.layerCodec(codec)])
  )
  return Context.get(yield* Layer.build(layer), Membership.Membership)
})

const program = Effect.gen(function*() {
  const hub = yield* start("hub", 1, [])
  const seeds = [Transport.formatAddress((yield* hub.self).address)]
  const awaitPump = (wanted: number) =>
    hub.changes.pipe(
      Stream.mapEffect(() => hub.members),
      Stream.flatMap((members) => Stream.fromIterable(members.map(Device.read).flatMap(Option.toArray))),
      Stream.filter(({ generation, slot }) => slot === "pump" && generation === wanted),
      Stream.take(1),
      Stream.runForEach(({ generation, slot }) => Console.log(`the hub sees ${slot}, generation ${generation}`))
    )

  const first = yield* start("pump", 1, seeds)
  const stopped = yield* Effect.forkChild(Effect.flip(first.conflict).pipe(Effect.tap(first.leave)))
  yield* awaitPump(1)
  yield* start("pump", 2, seeds)
  yield* awaitPump(2)
  yield* Console.log(`generation 1 stops with ${(yield* Fiber.join(stopped))._tag}`)
}).pipe(Effect.scoped)

program.pipe(Effect.provide(Logger.layer([])), NodeRuntime.runMain)
