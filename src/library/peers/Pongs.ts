/** Tracks a peer's liveness without waking the connection's reader.
 *
 * If an incoming chunk starts at a message boundary and contains exactly one `Pong`, it is consumed on arrival. All
 * other chunks go to the reader. */
import * as RpcMessage from "effect/rpc/RpcMessage"
import type * as RpcSerialization from "effect/rpc/RpcSerialization"
import { sameBytes } from "../swim/Member.ts"
import type * as FrameParser from "./FrameParser.ts"

const isPong = (message: unknown): boolean => (message as RpcMessage.FromServerEncoded)._tag === "Pong"

export class Pongs {
  readonly listeners = new Set<() => void>()
  /** The number of bytes received but not yet decoded. */
  private unread = 0
  private hasActivity = true
  private wasPinged = false
  private parser: FrameParser.Parser | undefined
  private pong: Uint8Array | undefined
  /** An encoded `Ping` message. */
  ping: Uint8Array | string | undefined

  /** Inspects an incoming chunk. Returns true if it was consumed and the reader should skip it. */
  takes(bytes: Uint8Array): boolean {
    const { pong: one, parser, unread } = this
    this.hasActivity = true
    if (one !== undefined && unread === 0 && parser?.isBetween?.() === true && sameBytes(bytes, one)) {
      this.notify()
      return true
    }
    this.unread += bytes.length
    return false
  }

  /** Records that the reader consumed this many bytes. */
  read(bytes: number): void {
    this.unread -= bytes
  }

  /** Reports whether the peer has sent anything since the last check. The caller should ping a "silent" peer. If the
   * peer is still silent at the next check, the result is "lost". A connection that has only waited in the pool is "idle". */
  check(wasUsed: boolean): "heard" | "idle" | "silent" | "lost" {
    const seen = this.hasActivity ? "heard" : this.wasPinged ? "lost" : wasUsed ? "silent" : "idle"
    this.hasActivity = false
    this.wasPinged = seen === "silent"
    return seen
  }

  private notify(): void {
    for (const notify of this.listeners) notify()
  }

  /** Wraps the connection's parser to observe incoming messages. */
  watching(parser: FrameParser.Parser): RpcSerialization.Parser {
    const pong = parser.encode(RpcMessage.constPong)
    this.pong = typeof pong === "string" ? undefined : pong
    this.parser = parser
    this.ping = parser.encode(RpcMessage.constPing)
    return {
      encode: (message) => parser.encode(message),
      decode: (data) => {
        this.hasActivity = true
        this.read(data.length)
        const messages = parser.decode(data)
        if (messages.some(isPong)) this.notify()
        return messages
      }
    }
  }
}
