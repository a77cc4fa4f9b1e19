// cache.ts: evicts a changed user from every process's cache
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Schema, Stream } from "effect"
import { Broadcast, Membership, NodeMember } from "shoal"

const Changed = Broadcast.define({ name: "user-changed", schema: Schema.String })
const [, , changed] = process.argv

const program = Effect.gen(function*() {
  const { broadcast, messages, ready, self } = yield* Membership.Membership
  const { id } = yield* self
  const cache = new Map([["7", "Ada"], ["8", "Grace"]])
  const forget = Stream.runForEach(messages(Changed), ({ value }) => {
    cache.delete(value)
    return Console.log(`${id} still has ${[...cache.values()].join()}`)
  })
  yield* Effect.forkScoped(forget, { startImmediately: true })
  yield* ready
  if (changed !== undefined) yield* broadcast(Changed, changed)
  return yield* Effect.never
})

program.pipe(Effect.scoped, Effect.provide(NodeMember.layerFromEnv), NodeRuntime.runMain)
