/** Selects the recipients of a query and collects their responses. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { Membership } from "../membership/Membership.ts"
import * as PeerMeta from "../peers/PeerMeta.ts"
import { id as toMemberId, isActive, type Member, type MemberId } from "../swim/Member.ts"
import * as Feed from "./Feed.ts"
import * as QueryChannel from "./QueryChannel.ts"

/** A query was not sent, because no live member matches its filters (`no-match`) or its payload is too large
 * (`too-large`). Only `no-match` is worth retrying. */
export class QueryError extends Schema.TaggedError<QueryError>()("QueryError", {
  reason: Schema.Literals(["no-match", "too-large"]),
  message: Schema.String
}) {}

/** Selects the recipients of a query. By default, every live member is asked, including this one. */
export interface Options {
  /** Sends the query only to members that have all of these tags. */
  readonly tags?: Readonly<Record<string, string>> | undefined
  /** Sends the query only to the members with these names. An unknown name is reported in `missing` as
   * `unreachable`. */
  readonly members?: ReadonlyArray<string> | undefined
  /** How long to wait for responses, up to 5 minutes. Default: 5 seconds. */
  readonly timeout?: Duration.Input | undefined
}

/** The outcome of a query. Each recipient appears in exactly one of the two lists, and both lists are sorted by
 * member name. */
export interface Results<A> {
  readonly responses: ReadonlyArray<{ readonly member: MemberId; readonly value: A }>
  readonly missing: ReadonlyArray<QueryChannel.Problem & { readonly member: MemberId }>
}

const maxPayloadBytes = 900
const maxTimeoutMs = 300_000
const unknownName = QueryChannel.fail("unreachable", "no such member")

/** Validates a query and returns the effect that runs it. */
export const prepare = Effect.fnUntraced(function*<A>(
  membership: Membership["Service"],
  { members, name, payload, tags = {}, timeout = "5 seconds" }: Options & Omit<QueryChannel.Request, "timeoutMs">,
  decode: (response: Schema.Json) => Effect.Effect<A, QueryChannel.Problem>
): Effect.fn.Return<{ readonly run: Effect.Effect<Results<A>> }, QueryError> {
  const { length } = yield* Effect.orDie(Feed.named(name).encode(payload))
  if (length > maxPayloadBytes) {
    const message = `the payload is ${length} bytes as JSON, but the limit is ${maxPayloadBytes}`
    return yield* new QueryError({ reason: "too-large", message })
  }
  const hasTags = ({ meta }: Member) =>
    Object.entries(tags).every(([key, value]) => PeerMeta.read(meta).tags?.[key] === value)
  const known = yield* membership.members
  const unknown = new Set(members?.map((name) => toMemberId(name)))
  for (const { id } of known) unknown.delete(id)
  const selected = known.filter((member) =>
    (members?.includes(member.id) ?? isActive(member.status)) && hasTags(member)
  )
  if (!selected.some(({ status }) => isActive(status))) {
    return yield* new QueryError({ reason: "no-match", message: "no live member matches the query's filters" })
  }
  const channel = yield* QueryChannel.of(membership)
  const request = { name, payload, timeoutMs: Math.min(Duration.toMillis(timeout), maxTimeoutMs) }
  const ask = (member: MemberId) =>
    Effect.match(Effect.flatMap(unknown.has(member) ? unknownName : channel.ask(member, request), decode), {
      onSuccess: (value): Results<A> => ({ responses: [{ member, value }], missing: [] }),
      onFailure: (problem): Results<A> => ({ responses: [], missing: [{ member, ...problem }] })
    })
  const run = Effect.map(
    Effect.forEach([...selected.map(({ id }) => id), ...unknown].sort(), ask, { concurrency: "unbounded" }),
    (all) => ({ responses: all.flatMap((one) => one.responses), missing: all.flatMap((one) => one.missing) })
  )
  return { run }
})
