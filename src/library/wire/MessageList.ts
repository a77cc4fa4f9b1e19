/** Reads the list of messages in a datagram, a stream frame or a saved member list: `(length u16be | message)*`. PURE. */
import * as Result from "effect/Result"
import type * as Message from "../swim/Message.ts"
import type * as Codec from "./Codec.ts"

/** The size of a message's length prefix, in bytes. */
export const prefix = 2
const maxParts = 1024

export interface Options {
  readonly at: number
  readonly out: Array<Message.Message>
  readonly max?: number
  readonly received?: Received
  /** How many unreadable messages to tolerate. Defaults to 0. */
  readonly maxSkipped?: number
  /** Called with the reason for each skipped message. */
  readonly skipped?: (reason: string) => void
}

/** The forwardable messages in the current packet, with their bytes. */
export interface Received {
  readonly messages: Array<Message.Message>
  readonly parts: Array<Uint8Array>
}

const maxCached = 64

/** Whether members forward this type of message unchanged. */
const isForwarded = ({ _tag }: Message.Message): boolean => _tag === "Alive" || _tag === "Broadcast"

/** Decodes length-prefixed messages starting at `at`. Returns an error if it has to stop early. */
export const decode = (
  codec: Codec.Codec,
  bytes: Uint8Array,
  options: Options
): string | undefined => {
  let at = options.at
  let skips = 0
  for (let count = 0; at < bytes.length; count++) {
    if (count >= (options.max ?? maxParts)) return "too-many-parts"
    if (at + prefix > bytes.length) return "truncated"
    const length = ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0)
    at += prefix
    if (at + length > bytes.length) return "truncated"
    const part = bytes.subarray(at, at + length)
    const decoded = codec.decode(part)
    at += length
    if (Result.isFailure(decoded)) {
      if (skips++ >= (options.maxSkipped ?? 0)) return decoded.failure
      options.skipped?.(decoded.failure)
      continue
    }
    const { received } = options
    if (received !== undefined && received.parts.length < maxCached && isForwarded(decoded.success)) {
      received.messages.push(decoded.success)
      received.parts.push(part)
    }
    options.out.push(decoded.success)
  }
  return undefined
}
