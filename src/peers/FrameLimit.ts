/** Messages that a peer cannot read end where they begin, and a connection that cannot be read any more is closed.
 *
 * The RPC library reads frames of at most 16 MiB. After a larger one, or a damaged one, its parser refuses all that follows, but the
 * connection stays open, and so every later call on it fails.
 * Boundary: what the caller learns of a message that was too large is decided in `Attempts`. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import type * as RpcMessage from "effect/rpc/RpcMessage"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Schema from "effect/Schema"
import type { Pongs } from "./Pongs.ts"

/** Largest message, bytes. */
export const limit = 16 * 1024 * 1024

const text = (bytes: number): string => `a message of ${bytes} bytes is above the limit`
const pattern = /^a message of (\d+) bytes is above the limit$/

/** The size of a message that was not sent, if this defect says so. */
export const sizeOf = (defect: unknown): number | undefined => {
  const found = pattern.exec(defect instanceof Error ? defect.message : typeof defect === "string" ? defect : "")
  return found === null ? undefined : Number(found[1])
}

const Refusal = Schema.Exit(Schema.Never, Schema.Never, Schema.Defect())

/** For this tag a server closes the connection. */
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

/** The serialization with its limits. */
export const layer = (self: Serialization): Serialization => map(self, limited)

/** Calls `broken` when the other end sent what cannot be read; `pongs` watches over the parser. */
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
