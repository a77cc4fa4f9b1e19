/** Reads a Workers KV namespace through Cloudflare's API. It sends only GET requests, and follows no redirects.
 *
 * Each value takes one request, because the bulk endpoint returns text, which would garble binary values. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { maxValueBytes } from "../../contract/protocol/KvLink.ts"
import * as HttpBody from "../../os/net/HttpBody.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as BulkJson from "../../sdk/kv/BulkJson.ts"
import { parseExactly } from "../../sdk/kv/ExactJson.ts"
import { CommandError } from "../Failure.ts"
import * as CloudflareQuota from "./CloudflareQuota.ts"

export interface Source {
  /** The namespace's URL in the API. */
  readonly url: string
  readonly token: Redacted.Redacted
  readonly quota: CloudflareQuota.Quota
  /** Is told how long the rate limit or a failure delays a request. */
  readonly onWait: (ms: number, cause: string) => Effect.Effect<void>
}

export type Key = Omit<BulkJson.Entry, "value">

export type Outcome =
  | { readonly _tag: "Read"; readonly entry: BulkJson.Entry }
  | { readonly _tag: "Expired" }
  /** The key was deleted, or has a name that the API cannot read. Only a new listing tells which. */
  | { readonly _tag: "NotFound"; readonly cause: string }
  | { readonly _tag: "Unreadable"; readonly cause: string }
  /** The service has failed, which says nothing about the key. */
  | { readonly _tag: "Unavailable"; readonly cause: string }

interface Reply {
  /** Zero if there was no complete response. */
  readonly status: number
  readonly headers: Headers
  readonly body: Buffer
}

const pageKeys = 1000
const timeout = "5 minutes"
const maxAttempts = { limited: 12, failed: 5 }
/** How far this computer's clock may be behind Cloudflare's. */
const skewMs = 60_000

const Failed = Schema.fromJsonString(
  Schema.Struct({ errors: Schema.Array(Schema.Struct({ code: Schema.Finite, message: Schema.String })) })
)
const Page = Schema.fromJsonString(Schema.Struct({
  success: Schema.Literal(true),
  result: Schema.Array(
    Schema.Struct({ name: Schema.String, expiration: Schema.optional(Schema.NullOr(Schema.Finite)) })
  ),
  result_info: Schema.optional(Schema.Struct({ cursor: Schema.optional(Schema.NullOr(Schema.String)) }))
}))
const Metadata = Schema.Struct({ result: Schema.Array(Schema.Struct({ metadata: Schema.optional(Schema.Unknown) })) })

const errorsOf = ({ body }: Reply): typeof Failed.Type["errors"] =>
  Option.getOrUndefined(Schema.decodeOption(Failed)(body.toString()))?.errors ?? []

const explain = (reply: Reply): string =>
  reply.status === 0
    ? reply.body.toString()
    : [`status ${reply.status}`, ...errorsOf(reply).map(({ message }) => message.slice(0, 200))].join(": ")

const failure = (reply: Reply): CommandError =>
  new CommandError({
    message: `cannot read the namespace from Cloudflare: ${explain(reply)}`,
    remedy: [400, 401, 403, 404].includes(reply.status)
      ? `Check the namespace's ID, CLOUDFLARE_ACCOUNT_ID, and that the token has the "Workers KV Storage Read" permission.`
      : "Check the network, and try again later."
  })

const send = ({ token, url }: Source, path: string, signal: AbortSignal): Promise<Response> =>
  // oxlint-disable-next-line effecttsgo/global-fetch -- `HttpClient` would add tracing headers for a third party.
  fetch(url + path, { signal, redirect: "manual", headers: { authorization: `Bearer ${Redacted.value(token)}` } })

const attempt = Effect.fnUntraced(
  function*(source: Source, path: string) {
    const describe = (error: unknown): string =>
      SystemError.messageOf(error instanceof Error ? error.cause ?? error : error)
    const signal = yield* Effect.abortSignal
    const { body, headers, status } = yield* Effect.tryPromise({
      try: () => send(source, path, signal),
      catch: describe
    })
    const limit = { maxBytes: maxValueBytes, tooLarge: () => `a response exceeds ${maxValueBytes} bytes` }
    return {
      status,
      headers,
      body: yield* HttpBody.read(body ? Stream.fromAsyncIterable(body, describe) : Stream.empty, limit)
    }
  },
  Effect.scoped,
  Effect.timeoutOrElse({ duration: timeout, orElse: () => Effect.fail(`no response within ${timeout}`) }),
  Effect.catch((cause) => Effect.succeed<Reply>({ status: 0, headers: new Headers(), body: Buffer.from(cause) }))
)

/** Returns the last reply. Fails only if the rate limit does not end. */
const get = Effect.fnUntraced(function*(source: Source, path: string) {
  for (let attempts = 1;; attempts++) {
    yield* source.quota.take
    const reply: Reply = yield* attempt(source, path)
    yield* source.quota.update(reply.headers.get("ratelimit"))

    const isLimited = reply.status === 429
    if (!isLimited && reply.status !== 0 && reply.status < 500) return reply
    if (isLimited && attempts >= maxAttempts.limited) return yield* failure(reply)
    if (!isLimited && attempts >= maxAttempts.failed) return reply

    const askedMs = 1000 * Number(reply.headers.get("retry-after") ?? NaN)
    const waitMs = Math.min(CloudflareQuota.windowMs, askedMs >= 0 ? askedMs : 250 * 2 ** attempts)
    yield* source.onWait(waitMs, isLimited ? "Cloudflare's rate limit" : explain(reply))
    yield* Effect.sleep(waitMs)
  }
})

/** Lists every key. A page may be empty without being the last. */
export const keys = (source: Source): Stream.Stream<Key, CommandError> =>
  Stream.paginate(
    "",
    Effect.fnUntraced(function*(cursor) {
      const reply = yield* get(source, `/keys?limit=${pageKeys}${cursor && `&cursor=${encodeURIComponent(cursor)}`}`)
      if (reply.status !== 200) return yield* failure(reply)

      const text = reply.body.toString()
      const malformed = (): CommandError => new CommandError({ message: "Cloudflare sent a malformed list of keys" })
      const page = yield* Effect.mapError(Schema.decodeEffect(Page)(text), malformed)
      // Numbers in metadata may be IDs that a double cannot hold.
      const exact = yield* Effect.mapError(Schema.decodeUnknownEffect(Metadata)(parseExactly(text)), malformed)
      const next = page.result_info?.cursor || undefined
      if (next === cursor) return yield* malformed()

      const found = page.result.map(({ expiration, name }, at): Key => ({
        key: name,
        expiresAt: BulkJson.toMs(expiration),
        metadata: JSON.stringify(exact.result[at]?.metadata ?? undefined)
      }))
      return [found, Option.fromUndefinedOr(next)] as const
    })
  )

/** Fails only if the whole namespace has become unreadable. */
export const read = Effect.fnUntraced(function*(source: Source, key: Key): Effect.fn.Return<Outcome, CommandError> {
  const reply = yield* get(source, `/values/${encodeURIComponent(key.key)}`)
  if (reply.status === 200) {
    // The key may have been renewed since it was listed.
    const expiresAt = 1000 * Number(reply.headers.get("expiration")) || key.expiresAt
    return { _tag: "Read", entry: { ...key, expiresAt, value: reply.body } }
  }

  // The API also answers 404 for some keys that exist, so only a lifetime explains that status.
  const now = yield* Clock.currentTimeMillis
  if (reply.status === 404 && key.expiresAt !== undefined && key.expiresAt <= now + skewMs) return { _tag: "Expired" }

  // An odd name gets the same status as a revoked token, and a listing tells them apart.
  const listing = yield* get(source, `/keys?limit=${pageKeys}`)
  if (listing.status !== 200) return yield* failure(listing)
  if (reply.status === 0 || reply.status > 501) return { _tag: "Unavailable", cause: explain(reply) }
  return { _tag: reply.status === 404 ? "NotFound" : "Unreadable", cause: explain(reply) }
})
