/** Encodes the metadata that a node advertises: its addresses, release and eligibility to become master. PURE.
 *
 * Tags and application metadata may already use all 512 bytes, which leaves no room for a feature level field. Instead,
 * the order of the JSON fields encodes the level. `tags` comes first, and the order of the other five gives the level,
 * from 1 to 120. Code that rewrites metadata must preserve the order of these fields. */
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as FeatureLevel from "./FeatureLevel.ts"

export const maxBytes = 512

/** The metadata that a node advertises to all members. */
export const NodeMeta = Schema.Struct({
  /** `HOST:PORT` of the HTTP listener. */
  http: Schema.String,
  /** The `HOST:PORT` at which the node accepts control connections from other nodes. */
  rpc: Schema.String,
  /** The `HOST:PORT` at which the node accepts data connections from other nodes. */
  data: Schema.String,
  release: Schema.String,
  /** Whether the node can become master. False for canaries. */
  eligible: Schema.Boolean,
  tags: Schema.Record(Schema.String, Schema.String)
})
export type NodeMeta = typeof NodeMeta.Type & {
  /** The node's feature level. Absent if `tags` is not the first field. */
  readonly level?: number
}

const permuted: ReadonlyArray<string> = ["http", "rpc", "data", "release", "eligible"]

/** Encodes a feature level as a permutation of the metadata fields. `level - 1` is written in the factorial number
 * system, and each digit picks the next field from those that remain. */
const orderOf = (level: number): ReadonlyArray<string> => {
  const order = ["tags"]
  const rest = [...permuted]
  let digits = level - 1
  for (let base = rest.length; base > 0; base--) {
    order.push(...rest.splice(digits % base, 1))
    digits = Math.floor(digits / base)
  }
  return order
}

const levelOf = (fields: ReadonlyArray<string>): number => {
  const [first, ...order] = fields.filter((field) => field === "tags" || permuted.includes(field))
  if (first !== "tags") return 0
  return 1 + order.reduceRight((digits, field, i) => {
    const rest = permuted.filter((other) => order.includes(other, i))
    return digits * rest.length + rest.indexOf(field)
  }, 0)
}

const encodeFields = Schema.encodeUnknownExit(NodeMeta)
const decodeFields = Schema.decodeUnknownExit(NodeMeta)
const decodeJson = Schema.decodeUnknownExit(Schema.fromJsonString(Schema.Record(Schema.String, Schema.Unknown)))
const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8")

/** Encodes metadata, or returns undefined if it exceeds `maxBytes`. `level` defaults to `FeatureLevel.current`. */
export const encode = (meta: NodeMeta): Uint8Array | undefined => {
  const exit = encodeFields(meta)
  if (!Exit.isSuccess(exit)) return undefined
  const slots = Object.fromEntries(orderOf(meta.level ?? FeatureLevel.current).map((field) => [field, null]))
  const bytes = encoder.encode(JSON.stringify({ ...slots, ...exit.value }))
  return bytes.length > maxBytes ? undefined : bytes
}

/** Returns undefined if the bytes are not node metadata. */
export const decode = (bytes: Uint8Array): NodeMeta | undefined => {
  if (bytes.length === 0 || bytes.length > maxBytes) return undefined
  const json = decodeJson(decoder.decode(bytes))
  if (!Exit.isSuccess(json)) return undefined
  const meta = decodeFields(json.value)
  if (!Exit.isSuccess(meta)) return undefined
  const level = levelOf(Object.keys(json.value))
  return level === 0 ? meta.value : { ...meta.value, level }
}
