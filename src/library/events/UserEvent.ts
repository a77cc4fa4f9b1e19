/** Typed events that reach every member once. They interoperate with `shoal event` and `--on user:NAME` handlers. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Broadcast from "../membership/Broadcast.ts"
import { Membership } from "../membership/Membership.ts"
import * as Feed from "./Feed.ts"

/** An event type created by `define`. */
export interface UserEvent<A> {
  /** Sends the event to every member, including this one. Waits while the gossip queue is full. */
  readonly publish: (
    payload: A
  ) => Effect.Effect<void, Broadcast.MessageTooLarge | Broadcast.Undelivered | Schema.SchemaError, Membership>
  /** Streams the events that arrive from now on, in order for each sender. Events that do not match the schema are
   * skipped, and a warning is logged the first time this happens. */
  readonly stream: Stream.Stream<Broadcast.Message<A>, Broadcast.SlowReader, Membership>
}

/** Defines an event type. Payloads are limited to about 1 KB of JSON. Throws if the name is invalid.
 *
 * @example const Deploy = UserEvent.define({ name: "deploy", payload: Schema.String }) */
export const define = <A, I>(
  { name, payload: schema }: { readonly name: string; readonly payload: Schema.Codec<A, I> }
): UserEvent<A> => {
  if (!Feed.isValidName(name)) throw new Error(Feed.nameRule)
  const definition = Broadcast.define({ name, schema })
  return {
    publish: (payload) => Effect.flatMap(Membership, ({ broadcast }) => broadcast(definition, payload)),
    stream: Stream.unwrap(Effect.gen(function*() {
      const runFork = Effect.runForkWith(yield* Effect.context<never>())
      let hasWarned = false
      const decode = (bytes: Uint8Array) => {
        const decoded = definition.decode(bytes)
        if (Result.isFailure(decoded) && !hasWarned) {
          hasWarned = true
          runFork(Effect.annotateLogs(Effect.logWarning("skipping events that do not match their schema"), { name }))
        }
        return decoded
      }
      return (yield* Membership).messages({ ...definition, decode })
    }))
  }
}
