/** Hashes the schemas of an RPC group, ignoring annotations and checks.
 *
 * Clients use the digest to prefer servers that have the same schemas, and to explain decoding errors. Groups with
 * different digests may still be compatible. */
import type * as Rpc from "effect/rpc/Rpc"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as Schema from "effect/Schema"
import * as TextHash from "../swim/TextHash.ts"

const ignored = new Set(["annotations", "checks", "isMutable"])
const digits = 8

const shapeOf = (schema: Schema.Top): string => {
  try {
    const encoded = Schema.toRepresentation(Schema.toEncoded(Schema.toCodecJson(schema)))
    return JSON.stringify(encoded, (key, value: unknown) => ignored.has(key) ? undefined : value)
  } catch {
    return "" // the schema has no serializable representation
  }
}

const known = new WeakMap<object, string>()

export const digest = <Rpcs extends Rpc.Any>(group: RpcGroup.RpcGroup<Rpcs>): string => {
  const found = known.get(group) ?? digestOf(group)
  known.set(group, found)
  return found
}

const digestOf = <Rpcs extends Rpc.Any>(group: RpcGroup.RpcGroup<Rpcs>): string => {
  const shapes = Array.from(group.requests.values(), (rpc: Rpc.Any) => {
    const { _tag, errorSchema, payloadSchema, successSchema } = rpc as Rpc.AnyWithProps
    const answers = RpcSchema.isStreamSchema(successSchema)
      ? [successSchema.success, successSchema.error]
      : [successSchema]
    return [_tag, ...[payloadSchema, errorSchema, ...answers].map(shapeOf)].join(" ")
  })
  return TextHash.hash(shapes.sort().join("\n")).toString(16).padStart(digits, "0")
}
