/** Sends `OPTIONS /` to an app that has not responded on this node yet, to learn which server it uses. */
import * as HeaderBlock from "../../../platform/functions/protocol/HeaderBlock.ts"
import { Call, type Pool } from "../dispatch/Call.ts"
import * as Hop from "../forward/Hop.ts"
import type { Exchange, ResponseSink } from "./Exchange.ts"
import * as ResponseHeadCache from "./ResponseHeadCache.ts"

export interface Driver {
  readonly now: () => number
  readonly abandon: (call: Call) => void
}

export class ServerProbe extends Call {
  readonly #driver: Driver

  constructor({ callId, request }: Exchange<ResponseSink>, pool: Pool, driver: Driver) {
    const arrivedAt = driver.now()
    super(
      {
        callId,
        method: "OPTIONS",
        url: "/",
        headers: HeaderBlock.line("host", request.headers.host ?? "localhost"),
        depth: 0,
        hops: 0,
        path: [],
        entry: true
      },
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
    if (head !== undefined) this.pool.heads.learn(ResponseHeadCache.of(head))
    // The body is of no interest, and may be endless.
    setImmediate(() => this.#driver.abandon(this))
    return head !== undefined
  }

  protected data(): boolean {
    return true
  }

  /** If the probe fails, the server stays unknown, and uploads stay buffered. The dispatcher counts the failure. */
  fail(): void {}
  refuse(): void {}
  finish(): void {}
}
