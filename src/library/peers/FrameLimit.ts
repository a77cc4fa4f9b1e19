/** Rejects oversized RPC messages at the sender, and closes connections that receive undecodable data.
 *
 * After a frame that is corrupt or larger than 16 MiB, Effect's RPC parser rejects all further input but leaves the
 * connection open. Every later call on that connection would fail. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import type * as RpcMessage from "effect/rpc/RpcMessage"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Schema from "effect/Schema"
import type { Pongs } from "./Pongs.ts"

/** The maximum message size in bytes. */
export const limit = 16 * 1024 * 1024

const text = (bytes: number): string => `a message of ${bytes} bytes exceeds the size limit`
const pattern = /^a message of (\d+) bytes exceeds the size limit$/

/** Extracts the size from an oversized-message defect. Returns undefined for other defects. */
export const sizeOf = (defect: unknown): number | undefined => {
  const found = pattern.exec(defect instanceof Error ? defect.message : typeof defect === "string" ? defect : "")
  return found === null ? undefined : Number(found[1])
}

const Refusal = Schema.Exit(Schema.Never, Schema.Never, Schema.Defect())

/** Creates the error for undecodable data. It borrows the `MaxBufferSizeExceeded` tag, because that tag makes Effect's
 * RPC server close the connection. */
const unreadable = (cause: unknown): Error =>
  Object.assign(new Error("received an undecodable message from a peer", { cause }), { _tag: "MaxBufferSizeExceeded" })

const limited = (self: RpcSerialization.RpcSerialization["Service"]): RpcSerialization.RpcSerialization["Service"] => {
  const encodeExit = Schema.encodeUnknownResult(self.codecFor(Refusal))
  const make = (): RpcSerialization.Parser => {
    const parser = self.makeUnsafe()
    return {
      ...parser,
      encode: (message) => {
        const encoded = parser.encode(message)
        if (encoded === undefined || encoded.length <= limit) return encoded
        const { _tag, requestId } = message as RpcMessage.ResponseExitEncoded
        if (_tag !== "Exit") throw new Error(text(encoded.length))
        return parser.encode({ _tag, requestId, exit: Result.getOrThrow(encodeExit(Exit.die(text(encoded.length)))) })
      },
      decode: (data) => {
        try {
          return parser.decode(data)
        } catch (cause) {
          throw unreadable(cause)
        }
      }
    }
  }
  return RpcSerialization.RpcSerialization.of({ ...self, makeUnsafe: make })
}

type Serialization = Layer.Layer<RpcSerialization.RpcSerialization>

const map = (self: Serialization, f: typeof limited): Serialization =>
  Layer.provide(Layer.effect(RpcSerialization.RpcSerialization, Effect.map(RpcSerialization.RpcSerialization, f)), self)

/** Adds the size limit to a serialization. */
export const layer = (self: Serialization): Serialization => map(self, limited)

/** Calls `broken` when decoding fails, and lets `pongs` observe incoming messages. */
export const watched = (self: Serialization, { broken, pongs }: {
  readonly broken: () => void
  readonly pongs: Pongs
}): Serialization =>
  map(self, (library) =>
    RpcSerialization.RpcSerialization.of({
      ...library,
      makeUnsafe: () => {
        const parser = pongs.watching(library.makeUnsafe())
        return {
          ...parser,
          decode: (data) => {
            try {
              return parser.decode(data)
            } catch (cause) {
              broken()
              throw cause
            }
          }
        }
      }
    }))
