/** An instance whose calls cross its worker's connection to an `InstanceServer`: a handler, or a Node.js app. */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Mux from "../../mux/Mux.ts"
import * as CallText from "../channel/CallText.ts"
import * as LoadMeter from "../guest/LoadMeter.ts"
import { ExecutorInstance } from "./ExecutorInstance.ts"

export class HandlerInstance extends ExecutorInstance {
  #sent = 0

  get backlog(): number {
    return Math.min(this.inflight, LoadMeter.countWaiting(this.report, this.#sent))
  }

  call(head: Executor.CallHead): Mux.MuxStream {
    const { worker } = this
    this.cpu.note(worker)

    const stream = worker.mux.open(CallText.encode(head), head.hasBody === false)
    if (stream === undefined) return this.refuse()

    this.#sent++
    worker.host.launcher.monitor?.wake()
    return stream
  }

  ping(timeoutMs?: number): Promise<boolean> {
    return this.worker.ping(timeoutMs)
  }

  async isIdle(withinMs: number): Promise<boolean> {
    return this.inflight === 0 && await this.worker.confirm({ _tag: "IsIdle" }, withinMs)
  }

  countTasks(withinMs: number): Promise<Executor.Tasks | undefined> {
    return this.worker.countTasks(withinMs)
  }

  async isDormant(withinMs: number): Promise<boolean> {
    // An app can have other processes, which its event loop does not show.
    if (this.worker.host.runtime === "process") return false
    return this.inflight === 0 && await this.worker.confirm({ _tag: "IsDormant" }, withinMs)
  }
}
