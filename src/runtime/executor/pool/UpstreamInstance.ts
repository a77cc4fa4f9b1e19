/** An instance whose calls go over HTTP to the port of its own server. That server runs none of Shoal's code, so it
 * cannot be asked anything. */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as WorkerdLink from "../../../contract/protocol/WorkerdLink.ts"
import type * as Mux from "../../mux/Mux.ts"
import type { Upstream } from "../adapters/Upstream.ts"
import * as LoadMeter from "../guest/LoadMeter.ts"
import { ExecutorInstance, type Options } from "./ExecutorInstance.ts"

/** Tells a Worker's gate what the gateway has established about a call. */
const withCaller = (head: Executor.CallHead): Executor.CallHead => ({
  ...head,
  headers: head.headers + HeaderBlock.fromPairs([
    [WorkerdLink.clientHeader, head.client ?? ""],
    [WorkerdLink.originHeader, head.origin ?? ""],
    ...head.isHealthCheck === true ? [[WorkerdLink.healthHeader, "1"] as const] : []
  ])
})

export class UpstreamInstance extends ExecutorInstance {
  readonly #upstream: Upstream
  #sent = 0
  #measuredAt = -Infinity

  constructor(options: Options, upstream: Upstream) {
    super(options)
    this.#upstream = upstream
  }

  get backlog(): undefined {
    return undefined
  }

  call(head: Executor.CallHead): Mux.MuxStream {
    this.cpu.note(this.worker)
    if (this.isClosed) return this.refuse()

    const stream = this.spec.options?.workerd === undefined
      ? this.#upstream.call(head)
      : this.#upstream.call(withCaller(head), { resetsWebSocket: true })

    this.#sent++
    this.#measure()
    return stream
  }

  /** Requests a load report from time to time. Only the supervisor can measure the server's CPU time. */
  #measure(): void {
    const { clock, host, id } = this.worker
    const now = clock.now()
    if (now - this.#measuredAt <= LoadMeter.SampleMs) return

    this.#measuredAt = now
    host.measure(id, this.#sent)
  }

  /** HTTP has no ping. `Upstream` detects a hung server by its timeouts instead. */
  ping(): Promise<boolean> {
    return Promise.resolve(!this.isClosed)
  }

  isIdle(): Promise<boolean> {
    return Promise.resolve(this.inflight === 0 && !this.isClosed)
  }

  isDormant(): Promise<boolean> {
    return Promise.resolve(false)
  }
}
