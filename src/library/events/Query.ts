/** Typed queries that collect a response from each member. They interoperate with `shoal query` and `--on query:NAME` handlers. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { Membership } from "../membership/Membership.ts"
import type { MemberId } from "../swim/Member.ts"
import * as Fanout from "./Fanout.ts"
import * as Feed from "./Feed.ts"
import * as QueryChannel from "./QueryChannel.ts"

export { type Options, QueryError, type Results } from "./Fanout.ts"
export { type Problem, Reason } from "./QueryChannel.ts"

/** A query type created by `define`. */
export interface Query<P, A> {
  /** Sends the query to the matching members, and returns once they have all replied or the timeout has expired. */
  readonly ask: (
    payload: P,
    options?: Fanout.Options
  ) => Effect.Effect<Fanout.Results<A>, Fanout.QueryError | Schema.SchemaError, Membership>
  /** Responds to the query until the scope closes. If the handler fails, the sender receives the error as text. A
   * handler is interrupted when its query times out. */
  readonly handle: <E, R>(
    handler: (payload: P, origin: MemberId) => Effect.Effect<A, E, R>
  ) => Effect.Effect<void, never, Membership | Scope.Scope | R>
}

const orInvalid = <A>(what: string, effect: Effect.Effect<A, Schema.SchemaError>) =>
  Effect.catch(
    effect,
    ({ message }) => QueryChannel.fail("invalid", `the ${what} does not match the schema: ${message}`)
  )

/** Defines a query type. A payload can be up to 900 bytes of JSON, and a response up to 8 KiB. Throws if the name is
 * invalid.
 *
 * @example const Sessions = Query.define({ name: "sessions", payload: Schema.String, response: Schema.Finite }) */
export const define = <P, PI, A, AI>(options: {
  readonly name: string
  readonly payload: Schema.Codec<P, PI>
  readonly response: Schema.Codec<A, AI>
}): Query<P, A> => {
  const { name } = options
  if (!Feed.isValidName(name)) throw new Error(Feed.nameRule)
  const Payload = Schema.toCodecJson(options.payload)
  const Response = Schema.toCodecJson(options.response)
  const decode = (response: Schema.Json) => orInvalid("response", Schema.decodeEffect(Response)(response))
  return {
    ask: Effect.fn("Query.ask")(function*(value: P, filters?: Fanout.Options) {
      const payload = yield* Schema.encodeEffect(Payload)(value)
      const { run } = yield* Fanout.prepare(yield* Membership, { ...filters, name, payload }, decode)
      return yield* run
    }),
    handle: Effect.fnUntraced(function*<E, R>(handler: (payload: P, origin: MemberId) => Effect.Effect<A, E, R>) {
      const context = yield* Effect.context<R>()
      const channel = yield* QueryChannel.of(yield* Membership)
      const respond = Effect.fnUntraced(function*({ payload }: QueryChannel.Request, origin: MemberId) {
        const value = yield* orInvalid("payload", Schema.decodeEffect(Payload)(payload))
        const response = yield* handler(value, origin).pipe(
          Effect.catch((error) => QueryChannel.fail("failed", String(error))),
          Effect.provideContext(context)
        )
        return yield* orInvalid("response", Schema.encodeEffect(Response)(response))
      })
      yield* channel.serve(name, respond)
    })
  }
}
