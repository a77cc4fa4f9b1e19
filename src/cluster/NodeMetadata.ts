/** What a node announces of itself, and how metadata of the program that it runs in goes beside it.
 *
 * Boundary: how it is written is `NodeMeta`'s. */
import * as Base64 from "effect/encoding/Base64"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import { Membership } from "../membership/Membership.ts"
import type { NodeMeta } from "./state/NodeMeta.ts"

const decode = Schema.decodeUnknownExit(Schema.fromJsonString(Schema.Record(Schema.String, Schema.Json)))
const utf8 = new TextEncoder()

/** What other nodes need to know, and what only the node itself changes. */
const own = ["http", "rpc", "data", "release", "eligible", "files", "serves"]

type Fields = Readonly<Record<string, unknown>>

const isTags = Schema.is(Schema.Record(Schema.String, Schema.String))

const fields = (bytes: Uint8Array): Fields | undefined => {
  const exit = decode(new TextDecoder().decode(bytes))
  return Exit.isSuccess(exit) ? exit.value : undefined
}

/** The metadata of a program beside that of its node: an object in JSON loses no field but those of the node, and its tags replace the
 * node's. Anything else is in the field `metadata`, as text or in base64. */
export const beside = (node: Uint8Array, program: Uint8Array): Uint8Array => {
  const known = fields(node) ?? {}
  const { tags = {} } = known
  const kept = Object.fromEntries(Object.entries(known).filter(([name]) => name === "tags" || own.includes(name)))
  const { tags: given, ...rest } = fields(program) ?? { metadata: textOf(program) }
  // the first spread fixes the field order, which carries the feature level
  return utf8.encode(JSON.stringify({ ...kept, ...rest, ...kept, tags: isTags(given) ? given : tags }))
}

/** What a node announces with other values of its own; what its program announces beside that stays. */
export const changed = (node: Uint8Array, change: Partial<Pick<NodeMeta, "http" | "eligible">>): Uint8Array =>
  utf8.encode(JSON.stringify({ ...fields(node), ...change }))

const textOf = (bytes: Uint8Array): string => {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes)
  } catch {
    return Base64.encode(bytes)
  }
}

/** The membership of a node for its program, which cannot take away what the node announces. */
export const guarded = (member: Membership["Service"]): Membership["Service"] =>
  Membership.of({
    ...member,
    setMetadata: (meta) => member.updateMetadata((node) => beside(node, meta))
  })
