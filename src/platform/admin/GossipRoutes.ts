/** The admin routes for events, queries, tags, joins and membership changes. Nodes and agents both serve them. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Fanout from "../../library/events/Fanout.ts"
import * as Feed from "../../library/events/Feed.ts"
import type { Change, Membership } from "../../library/membership/Membership.ts"
import { formatAddress } from "../../library/membership/Transport.ts"
import * as PeerMeta from "../../library/peers/PeerMeta.ts"
import * as AdminError from "../api/AdminError.ts"
import { badRequest } from "../api/AdminError.ts"
import * as AdminResponse from "../api/AdminResponse.ts"
import type { Handlers } from "../api/AdminRouter.ts"
import type * as Schemas from "../api/GossipSchemas.ts"

export { maxBodyBytes } from "../api/GossipSchemas.ts"

type Member = Membership["Service"]

/** The whole batch must pass this check before any event is sent. */
const maxBatchedBytes = 900
const publishTimeout = Duration.seconds(10)
/** Tags set through the API have the same limits as tags set with `--tag`. */
const maxTagBytes = 256
const tagName = /^[A-Za-z0-9][A-Za-z0-9._/-]{0,62}$/

const utf8 = new TextEncoder()

const tooLarge = (detail: string) => AdminError.of("too-large", detail)

const notSent = (detail: string) => AdminError.of("not-sent", detail)

const partlySent = (cause: string) =>
  AdminError.of("not-sent", `${cause}; some of the events may have been sent`, { retryable: false })

const ndjson = <A extends Schema.Json>(values: Stream.Stream<A>) =>
  Effect.succeed(AdminResponse.lines(Stream.chunks(values), { keepAlive: true }))

const tagsOf = (meta: Uint8Array) => PeerMeta.read(meta).tags ?? {}

const describe = (change: Change): ReadonlyArray<typeof Schemas.Change.Type> =>
  change._tag === "ItemChanged" ? [] : [{
    event: change._tag.toLowerCase(),
    members: (change._tag === "Snapshot" ? change.members : [change.member])
      .map(({ address, id, meta, status }) => ({ id, address: formatAddress(address), status, tags: tagsOf(meta) }))
  }]

const publish = Effect.fnUntraced(function*(member: Member, { name, payload, payloads }: typeof Schemas.Publish.Type) {
  if (!Feed.isValidName(name)) return yield* badRequest(Feed.nameRule)
  if (payload !== undefined && payloads !== undefined) return yield* badRequest("pass either payload or payloads")
  const index = payloads?.findIndex((one) => utf8.encode(JSON.stringify(one)).length > maxBatchedBytes) ?? -1
  if (index >= 0) return yield* tooLarge(`payloads[${index}] exceeds ${maxBatchedBytes} bytes as JSON`)
  const definition = Feed.named(name)
  const send = (payload: Schema.Json) => member.broadcast(definition, payload)
  const sending = payloads === undefined
    ? send(payload === undefined ? "" : payload)
    : Effect.forEach(payloads, send, { concurrency: 64, discard: true })
  const fail = payloads === undefined ? notSent : partlySent
  const fiber = yield* Effect.forkChild(sending, { startImmediately: true })
  // Unless the queue is full, the member accepts an event in its next turn, which costs less than setting a timeout.
  yield* Effect.yieldNow
  const exit = fiber.pollUnsafe() ?? (yield* Effect.timeoutOrElse(Fiber.await(fiber), {
    duration: publishTimeout,
    orElse: () => Effect.andThen(Fiber.interrupt(fiber), fail("the gossip queue is full; reduce the event rate"))
  }))
  yield* Effect.mapError(exit, ({ _tag, message }) => _tag === "MessageTooLarge" ? tooLarge(message) : fail(message))
  return { name }
})

const ask = Effect.fnUntraced(function*(member: Member, request: typeof Schemas.Query.Type) {
  const { payload = "", timeoutMs: timeout, ...query } = request
  if (!Feed.isValidName(query.name)) return yield* badRequest(Feed.nameRule)
  const { run } = yield* Effect.mapError(
    Fanout.prepare(member, { ...query, payload, timeout }, Effect.succeed),
    ({ message, reason }) => AdminError.of(reason === "no-match" ? reason : "too-large", message)
  )
  return AdminResponse.deferred(run)
})

const changeTags = Effect.fnUntraced(function*(member: Member, request: typeof Schemas.ChangeTags.Type) {
  const { delete: deleted = [], set = {} } = request
  if (!Object.keys(set).every((key) => tagName.test(key))) {
    return yield* badRequest(
      "a tag name must be 1 to 63 letters, digits, dots, underscores, slashes or hyphens, and start with a letter or digit"
    )
  }
  const apply = (meta: Uint8Array) => ({
    ...Object.fromEntries(Object.entries(tagsOf(meta)).filter(([key]) => !deleted.includes(key))),
    ...set
  })
  const tags = apply((yield* member.self).meta)
  const { length } = utf8.encode(Object.entries(tags).map((pair) => pair.join("=")).join(""))
  if (length > maxTagBytes) {
    return yield* tooLarge(`the tags would total ${length} bytes, but the limit is ${maxTagBytes}`)
  }
  yield* Effect.mapError(
    member.updateMetadata((meta) => PeerMeta.write(meta, { tags: apply(meta) }) ?? meta),
    ({ message }) => tooLarge(message)
  )
  return { tags }
})

export const make = (member: Member): Handlers => ({
  "gossip.publish": ({ payload }) => publish(member, payload),
  "gossip.query": ({ payload }) => ask(member, payload),
  "gossip.changeTags": ({ payload }) => changeTags(member, payload),
  "gossip.tags": () => Effect.map(member.self, ({ meta }) => ({ tags: tagsOf(meta) })),
  "gossip.changes": () => ndjson(Stream.flattenIterable(Stream.map(member.changes, describe))),
  "gossip.events": ({ query }) => {
    const names = query.getAll("name")
    if (!names.every(Feed.isValidName)) return Effect.fail(badRequest(Feed.nameRule))
    // If the client falls too far behind, abort the response so that the client knows it has missed events.
    const events = Stream.orDie(Feed.read(member, names.length === 0 ? [Feed.anyName] : names))
    return ndjson(Stream.map(events, ({ name, origin, payload }) => ({ name, origin, payload })))
  },
  "gossip.join": ({ payload }) =>
    Effect.mapBoth(member.join(payload.addresses), {
      onSuccess: () => payload,
      onFailure: ({ message }) => badRequest(AdminError.truncate(message))
    })
})
