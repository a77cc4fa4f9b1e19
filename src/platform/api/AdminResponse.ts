/** Admin responses that are more than a JSON value: pages, streams and responses with headers. */
import * as Effect from "effect/Effect"
import type * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Batching from "../catalog/Batching.ts"
import type { Reply } from "./AdminHandler.ts"
import * as Pagination from "./Pagination.ts"

/** An encoded response that a client decodes to an `A`. The router adds the status that `AdminApi` declares. */
export class Encoded<A> {
  declare readonly Type: A
  readonly reply: Omit<Reply, "status">

  constructor(contentType: string, body: Reply["body"], headers?: Reply["headers"]) {
    this.reply = { contentType, body, ...(headers && { headers }) }
  }
}

const utf8 = new TextEncoder()

export const json = <A>(value: A, headers?: Reply["headers"]): Encoded<A> =>
  new Encoded("application/json", utf8.encode(JSON.stringify(value)), headers)

/** Converts and encodes the items in batches, so that a long page does not block the control plane. */
export const page = <A, B extends Schema.Json>(
  { items, next }: Pagination.Page<A>,
  toJson: (item: A) => B,
  headers?: Reply["headers"]
): Effect.Effect<Encoded<ReadonlyArray<B>>> => {
  const all = next === undefined ? headers : { [Pagination.header]: encodeURIComponent(next), ...headers }
  const encode = (some: ReadonlyArray<A>) => Effect.succeed(JSON.stringify(some.map(toJson)))
  return Effect.map(Batching.encodeJsonArray(items, encode), (body) => new Encoded("application/json", body, all))
}

/** Clients that follow the same log receive the same batches, so each batch is encoded only once. */
const encodedBatches = new WeakMap<ReadonlyArray<unknown>, Uint8Array>()

const encodeLines = (batch: ReadonlyArray<unknown>): Uint8Array => {
  const bytes = encodedBatches.get(batch) ?? utf8.encode(batch.map((line) => `${JSON.stringify(line)}\n`).join(""))
  encodedBatches.set(batch, bytes)
  return bytes
}

/** Sends the headers at once and the value when it is ready, so that a slow request does not count toward the limit on
 * concurrent admin requests. */
export const deferred = <A>(value: Effect.Effect<A>): Encoded<A> =>
  new Encoded("application/json", Stream.fromEffect(Effect.map(value, (ready) => encodeLines([ready]))))

/** Streams newline-delimited JSON. `keepAlive` adds periodic blank lines, because writing to the connection is the only
 * way to detect that a client has disconnected. */
export const lines = <A extends Schema.Json>(
  batches: Stream.Stream<ReadonlyArray<A>>,
  { finalizer = Effect.void, keepAlive }: { readonly keepAlive: boolean; readonly finalizer?: Effect.Effect<void> }
): Encoded<Stream.Stream<A>> => {
  const encoded = Stream.map(batches, encodeLines)
  const blanks = Stream.as(Stream.drop(Stream.tick("15 seconds"), 1), utf8.encode("\n"))
  const body = keepAlive ? Stream.merge(encoded, blanks, { haltStrategy: "left" }) : encoded
  return new Encoded("application/x-ndjson", Stream.ensuring(body, finalizer))
}

export const bytes = (contentType: string, body: Stream.Stream<Uint8Array>): Encoded<Stream.Stream<Uint8Array>> =>
  new Encoded(contentType, body)
