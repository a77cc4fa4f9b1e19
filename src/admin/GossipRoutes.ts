/** The admin routes for events, queries, tags, joins and membership changes. Nodes and agents both serve them. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Fanout from "../events/Fanout.ts"
import * as Feed from "../events/Feed.ts"
import type { Change, Membership } from "../membership/Membership.ts"
import { formatAddress } from "../membership/Transport.ts"
import * as PeerMeta from "../peers/PeerMeta.ts"
import { AdminError, badRequest, decodeBody, json, maxDetail } from "./AdminError.ts"
import type { Reply, Request } from "./AdminHandler.ts"
import type { Handlers } from "./AdminRouter.ts"
import * as Schemas from "./GossipSchemas.ts"

type Member = Membership["Service"]

/** Larger request bodies are rejected, because parsing them would block the thread that runs gossip. */
export const maxBodyBytes = 64 * 1024
/** The whole batch must pass this check before any event is sent. */
const maxBatchedBytes = 900
const publishTimeout = Duration.seconds(10)
/** Tags set through the API have the same limits as tags set with `--tag`. */
const maxTagBytes = 256
const tagName = /^[A-Za-z0-9][A-Za-z0-9._/-]{0,62}$/

const utf8 = new TextEncoder()

const tooLarge = (detail: string) =>
  new AdminError({ status: 413, component: "admin", reason: "too-large", retryable: false, detail })

const noMatch = (detail: string) =>
  new AdminError({ status: 404, component: "cluster", reason: "no-match", retryable: false, detail })

const notSent = (detail: string) =>
  new AdminError({ status: 503, component: "cluster", reason: "not-sent", retryable: true, detail })

const partlySent = (cause: string) => {
  const detail = `${cause}; some of the events may have been sent`
  return new AdminError({ status: 503, component: "cluster", reason: "not-sent", retryable: false, detail })
}

const reader = <A, I>(schema: Schema.Codec<A, I>, example: string) => {
  const Body = Schema.fromJsonString(schema)
  return ({ body }: Request): Effect.Effect<A, AdminError> =>
    (body?.length ?? 0) > maxBodyBytes
      ? Effect.fail(tooLarge(`the request exceeds ${maxBodyBytes} bytes`))
      : decodeBody(Body, body, example)
}

const readEvent = reader(Schemas.Publish, `{ "name": "deploy", "payload": "v2" }`)
const readQuery = reader(Schemas.Query, `{ "name": "load", "tags": { "role": "web" } }`)
const readTags = reader(Schemas.ChangeTags, `{ "set": { "role": "web" }, "delete": ["zone"] }`)
const readJoin = reader(Schemas.Join, `{ "addresses": ["127.0.0.1:7946"] }`)

const toLines = (values: ReadonlyArray<unknown>): Uint8Array =>
  utf8.encode(values.map((value) => `${JSON.stringify(value)}\n`).join(""))

/** Streams values as newline-delimited JSON. Blank lines are sent periodically to keep the connection open and to
 * detect disconnected clients. */
const ndjson = <A>(values: Stream.Stream<A>): Effect.Effect<Reply> =>
  Effect.succeed({
    status: 200,
    contentType: "application/x-ndjson",
    body: Stream.merge(
      Stream.map(Stream.chunks(values), toLines),
      Stream.as(Stream.drop(Stream.tick("15 seconds"), 1), utf8.encode("\n")),
      { haltStrategy: "left" }
    )
  })

const tagsOf = (meta: Uint8Array) => PeerMeta.read(meta).tags ?? {}

const describe = (change: Change): ReadonlyArray<typeof Schemas.Change.Type> =>
  change._tag === "ItemChanged" ? [] : [{
    event: change._tag.toLowerCase(),
    members: (change._tag === "Snapshot" ? change.members : [change.member])
      .map(({ address, id, meta, status }) => ({ id, address: formatAddress(address), status, tags: tagsOf(meta) }))
  }]

const publish = Effect.fnUntraced(function*(member: Member, request: Request) {
  const { name, payload, payloads } = yield* readEvent(request)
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
  return yield* json(202, { name })
})

const ask = Effect.fnUntraced(function*(member: Member, request: Request): Effect.fn.Return<Reply, AdminError> {
  const { payload = "", timeoutMs: timeout, ...query } = yield* readQuery(request)
  if (!Feed.isValidName(query.name)) return yield* badRequest(Feed.nameRule)
  const { run } = yield* Effect.mapError(
    Fanout.prepare(member, { ...query, payload, timeout }, Effect.succeed),
    ({ message, reason }) => reason === "no-match" ? noMatch(message) : tooLarge(message)
  )
  // The response is streamed so that a slow query does not count toward the limit on concurrent admin requests.
  const body = Stream.fromEffect(Effect.map(run, (results) => toLines([results])))
  return { status: 200, contentType: "application/json", body }
})

const changeTags = Effect.fnUntraced(function*(member: Member, request: Request) {
  const { delete: deleted = [], set = {} } = yield* readTags(request)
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
  return yield* json(200, { tags })
})

export const make = (member: Member): Handlers => ({
  "gossip.publish": (request) => publish(member, request),
  "gossip.query": (request) => ask(member, request),
  "gossip.changeTags": (request) => changeTags(member, request),
  "gossip.tags": () => Effect.flatMap(member.self, ({ meta }) => json(200, { tags: tagsOf(meta) })),
  "gossip.changes": () => ndjson(Stream.flattenIterable(Stream.map(member.changes, describe))),
  "gossip.events": ({ query }) => {
    const names = new URLSearchParams(query).getAll("name")
    if (!names.every(Feed.isValidName)) return Effect.fail(badRequest(Feed.nameRule))
    // If the client falls too far behind, abort the response so that the client knows it has missed events.
    const events = Stream.orDie(Feed.read(member, names.length === 0 ? [Feed.anyName] : names))
    return ndjson(Stream.map(events, ({ name, origin, payload }) => ({ name, origin, payload })))
  },
  "gossip.join": Effect.fnUntraced(function*(request) {
    const { addresses } = yield* readJoin(request)
    yield* Effect.mapError(member.join(addresses), ({ message }) => badRequest(message.slice(0, maxDetail)))
    return yield* json(202, { addresses })
  })
})
