/** Fingerprints Effect's binary RPC layout by hashing sample messages.
 *
 * Applications that embed a node choose their own Effect version, and the layout can change between versions.
 * `Peers` falls back to JSON when two nodes have different fingerprints. */
import * as Exit from "effect/Exit"
import * as Result from "effect/Result"
import type * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Schema from "effect/Schema"
import * as TextHash from "../swim/TextHash.ts"

/** Every kind of message, with and without its optional fields. */
const messages = (bytes: unknown): ReadonlyArray<unknown> => [
  { _tag: "Request", id: 1, tag: "a", payload: bytes, headers: [["b", "c"]] },
  {
    _tag: "Request",
    id: "2",
    tag: "a",
    payload: bytes,
    headers: [],
    isNotification: true,
    discard: true,
    traceId: "d",
    spanId: "e",
    sampled: true
  },
  { _tag: "Ack", requestId: 1 },
  { _tag: "Interrupt", requestId: 1 },
  { _tag: "Ping" },
  { _tag: "Eof" },
  { _tag: "Chunk", requestId: 1, values: bytes },
  { _tag: "Exit", requestId: 1, exit: bytes },
  { _tag: "Defect", defect: bytes },
  { _tag: "Pong" }
]

const Payload = Schema.Exit(
  Schema.Struct({
    text: Schema.String,
    number: Schema.Finite,
    list: Schema.Array(Schema.Boolean),
    absent: Schema.optional(Schema.String)
  }),
  Schema.Never,
  Schema.Never
)

/** Returns the fingerprint as 16 hex digits. */
export const digest = (library: RpcSerialization.RpcSerialization["Service"]): string => {
  const parser = library.makeUnsafe()
  const encode = Schema.encodeUnknownResult(library.codecFor(Payload))
  const payload = Result.getOrThrow(encode(Exit.succeed({ text: "a", number: 1.5, list: [true] })))
  const written = messages(payload).map((message) => String(parser.encode(message))).join(" ")
  return [0, 1].map((seed) => TextHash.hash(written, seed).toString(16).padStart(8, "0")).join("")
}
