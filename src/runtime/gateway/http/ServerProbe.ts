/** Finds out which kind of server an app uses, wherever it runs. See `UploadPolicy.Server`.
 *
 * The node that runs the app knows whether it has an event loop, and answers that question itself. Only the server's
 * name takes a real request, `OPTIONS /`. */
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as Mux from "../../mux/Mux.ts"
import { Call, type CallInfo, type Pool } from "../dispatch/Call.ts"
import * as Hop from "../forward/Hop.ts"
import type { Slot } from "../instances/Slot.ts"
import type { Exchange, ResponseSink } from "./Exchange.ts"
import * as ResponseHeadCache from "./ResponseHeadCache.ts"

export interface Driver {
  readonly now: () => number
  readonly abandon: (call: Call) => void
}

export type Question = "ask-runtime" | "ask-server"

/** Marks the question and carries its answer. The gateway drops such headers from a client's request. */
const header = "x-shoal-event-loop"

export const asksRuntime = ({ headers, method }: CallInfo): boolean =>
  method === "OPTIONS" && HeaderBlock.get(headers, header) !== undefined

/** Returns a stream that answers in the instance's place. */
export const answerFor = ({ hasEventLoop }: Slot): Mux.MuxStream => {
  const stream = Mux.makeNullStream()
  queueMicrotask(() => {
    stream.onHead?.(Buffer.from(JSON.stringify({ status: 204, headers: [[header, String(hasEventLoop)]] })))
    stream.onEnd?.(new Uint8Array(0))
  })
  return stream
}

export class ServerProbe extends Call {
  readonly #driver: Driver

  constructor({ callId, request }: Exchange<ResponseSink>, pool: Pool, driver: Driver, question: Question) {
    const arrivedAt = driver.now()
    const headers = HeaderBlock.line("host", request.headers.host ?? "localhost") +
      (question === "ask-runtime" ? HeaderBlock.line(header, "?") : "")
    super(
      { callId, method: "OPTIONS", url: "/", headers, depth: 0, hops: 0, path: [], entry: true, isProbe: true },
      pool,
      { arrivedAt, deadline: arrivedAt + pool.manifest.limits.timeoutMs }
    )
    this.#driver = driver
  }

  localHead(raw: Uint8Array): boolean {
    return this.#learn(Hop.decodeReplyHead(raw))
  }

  remoteHead(raw: Uint8Array): boolean {
    return this.#learn(Hop.decodeReply(raw)?.head)
  }

  #learn(head: Hop.ReplyHead | undefined): boolean {
    if (head === undefined) return false
    const { heads } = this.pool
    const answer = head.headers.find(([name]) => name === header)?.[1]
    heads.hasEventLoop ??= answer === "true"
    if (answer === undefined) heads.learn(ResponseHeadCache.of(head))
    // The body is of no interest, and may be endless.
    setImmediate(() => this.#driver.abandon(this))
    return true
  }

  protected data(): boolean {
    return true
  }

  /** If the probe fails, the server stays unknown, and uploads stay buffered. */
  fail(): void {}
  refuse(): void {}
  finish(): void {}
}
