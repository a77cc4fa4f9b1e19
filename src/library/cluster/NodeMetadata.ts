/** Combines a node's metadata with that of the application that embeds it. */
import * as Effect from "effect/Effect"
import * as Base64 from "effect/encoding/Base64"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import { Membership } from "../membership/Membership.ts"
import * as PeerMeta from "../peers/PeerMeta.ts"
import type { NodeMeta } from "./state/NodeMeta.ts"

const decode = Schema.decodeUnknownExit(Schema.fromJsonString(Schema.Record(Schema.String, Schema.Json)))
const utf8 = new TextEncoder()

/** Reserved fields that the application cannot override. */
const own = ["http", "rpc", "data", "release", "eligible", "files", "serves", "rolesGroup"]

type Fields = Readonly<Record<string, unknown>>

const isTags = Schema.is(Schema.Record(Schema.String, Schema.String))

const fields = (bytes: Uint8Array): Fields | undefined => {
  const exit = decode(new TextDecoder().decode(bytes))
  return Exit.isSuccess(exit) ? exit.value : undefined
}

/** Merges application metadata into the node's metadata. If `program` is a JSON object, its unreserved fields are
 * copied and its `tags`, if any, replace the node's tags. If `program` is anything else, it is stored in the `metadata`
 * field as text or base64. */
export const merge = (node: Uint8Array, program: Uint8Array): Uint8Array => {
  const known = fields(node) ?? {}
  const { tags = {} } = known
  const kept = Object.fromEntries(Object.entries(known).filter(([name]) => name === "tags" || own.includes(name)))
  const { tags: given, ...rest } = fields(program) ?? { metadata: textOf(program) }
  // Spreading `kept` first preserves the field order, which encodes the feature level.
  return utf8.encode(JSON.stringify({ ...kept, ...rest, ...kept, tags: isTags(given) ? given : tags }))
}

/** Updates the node's fields and preserves the application's. */
export const update = (node: Uint8Array, change: Partial<Pick<NodeMeta, "http" | "eligible">>): Uint8Array =>
  utf8.encode(JSON.stringify({ ...fields(node), ...change }))

const textOf = (bytes: Uint8Array): string => {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes)
  } catch {
    return Base64.encode(bytes)
  }
}

/** Wraps the membership service so that `setMetadata` preserves the node's fields. */
export const protect = (member: Membership["Service"]): Membership["Service"] =>
  Membership.of({
    ...member,
    setMetadata: (meta) => member.updateMetadata((node) => merge(node, meta))
  })

/** Like `protect`, for a library member. Peers may read its metadata as raw bytes, so the bytes are changed only if the
 * member has tags, services or a role to lose. Data that is not a JSON object cannot carry tags, and replaces them. */
export const protectMember = (member: Membership["Service"]): Membership["Service"] =>
  Membership.of({
    ...member,
    setMetadata: (meta) =>
      Effect.suspend(() => {
        let hasLostTags = false
        const update = member.updateMetadata((current) => {
          const { eligible, rolesGroup, serves = {}, tags = {} } = PeerMeta.read(current)
          if ((eligible ?? rolesGroup) !== undefined || Object.keys(serves).length > 0) return merge(current, meta)
          if (Object.keys(tags).length === 0) return meta
          hasLostTags = fields(meta) === undefined
          return hasLostTags ? meta : merge(current, meta)
        })
        const warn = Effect.logWarning("setMetadata removed this member's tags; pass a JSON object to keep them")
        return Effect.tap(update, () => hasLostTags ? warn : Effect.void)
      })
  })
