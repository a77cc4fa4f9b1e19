/** Reads and writes the RPC address, tags and services in a member's JSON metadata. Writes preserve all other fields.
 * The bytes come from the network and may be malformed, so reads must never throw. PURE. */
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"

const Texts = Schema.Record(Schema.String, Schema.String)

const Fields = Schema.Struct({
  rpc: Schema.optionalKey(Schema.String),
  tags: Schema.optionalKey(Texts),
  /** Maps each service name to its schema digest. */
  serves: Schema.optionalKey(Texts),
  /** Whether the member may become master. Present only if it runs a cluster manager. */
  eligible: Schema.optional(Schema.Boolean),
  /** Replaces `eligible` in a named group, so that members outside the group do not elect this one. */
  rolesGroup: Schema.optional(Schema.Struct({ name: Schema.String, eligible: Schema.Boolean })),
  /** The application's release. Applications may store anything in this field. */
  release: Schema.optionalKey(Schema.Json)
})
export type PeerMeta = typeof Fields.Type

const decode = Schema.decodeUnknownExit(Schema.fromJsonString(Fields))
const decodeAll = Schema.decodeUnknownExit(Schema.fromJsonString(Schema.Record(Schema.String, Schema.Json)))
const utf8 = new TextEncoder()
const text = new TextDecoder()

const none: PeerMeta = {}

/** Decodes metadata. Metadata that is not in the expected JSON format is treated as empty. */
export const read = (bytes: Uint8Array): PeerMeta => {
  if (bytes.length === 0) return none
  const exit = decode(text.decode(bytes))
  return Exit.isSuccess(exit) ? exit.value : none
}

/** Merges `fields` into the metadata. Returns undefined if the metadata is not a JSON object. */
export const write = (bytes: Uint8Array, fields: PeerMeta): Uint8Array | undefined => {
  const exit = bytes.length === 0 ? Exit.succeed({}) : decodeAll(text.decode(bytes))
  return Exit.isSuccess(exit) ? utf8.encode(JSON.stringify({ ...exit.value, ...fields })) : undefined
}
