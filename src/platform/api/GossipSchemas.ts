/** Request and response schemas for events, queries, tags and joins. PURE. */
import * as Schema from "effect/Schema"

/** Larger request bodies are rejected, because parsing them would block the thread that runs gossip. */
export const maxBodyBytes = 64 * 1024

const Texts = Schema.Record(Schema.String, Schema.String)
const Names = Schema.Array(Schema.String)

/** `payload` defaults to an empty string. */
const named = { name: Schema.String, payload: Schema.optionalKey(Schema.Json) }

/** A request to send an event, or one event for each of `payloads`. */
export const Publish = Schema.Struct({ ...named, payloads: Schema.optionalKey(Schema.Array(Schema.Json)) })
export const Published = Schema.Struct({ name: Schema.String })
export const UserEvent = Schema.Struct({ name: Schema.String, origin: Schema.String, payload: Schema.Json })

export const maxTimeoutMs = 300_000

export const Query = Schema.Struct({
  ...named,
  tags: Schema.optionalKey(Texts),
  members: Schema.optionalKey(Names),
  timeoutMs: Schema.optionalKey(Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: maxTimeoutMs })))
})

export const QueryResults = Schema.Struct({
  responses: Schema.Array(Schema.Struct({ member: Schema.String, value: Schema.Json })),
  missing: Schema.Array(Schema.Struct({ member: Schema.String, reason: Schema.String, message: Schema.String }))
})

export const ChangeTags = Schema.Struct({ set: Schema.optionalKey(Texts), delete: Schema.optionalKey(Names) })
export const Tags = Schema.Struct({ tags: Texts })

export const Join = Schema.Struct({ addresses: Schema.NonEmptyArray(Schema.String) })

/** A membership change. A `snapshot` event contains the complete member list. Other events contain only the member
 * that changed. */
export const Change = Schema.Struct({
  event: Schema.String,
  members: Schema.Array(
    Schema.Struct({ id: Schema.String, address: Schema.String, status: Schema.String, tags: Texts })
  )
})
