/** The connection that the members of a group's process share, and that process's load. */
import type * as Mux from "../../../mux/Mux.ts"
import type * as Control from "../../channel/Control.ts"
import type * as GroupControl from "../../channel/GroupControl.ts"
import * as LoadMeter from "../../guest/LoadMeter.ts"
import type { ExecutorWorker } from "../ExecutorWorker.ts"

export type Request = GroupControl.Request<Control.StartHead>

interface Backlogged {
  readonly backlog: number
  onLoad?: (() => void) | undefined
}

export class GroupLink {
  readonly worker: ExecutorWorker
  /** The members whose calls may be queued until the next load report. */
  readonly backlogged = new Set<Backlogged>()
  /** The number of calls that have been sent. */
  sent = 0
  #report: LoadMeter.Report = { started: 0, costMs: 0, utilization: 0 }
  #ping: Promise<boolean> | undefined

  constructor(worker: ExecutorWorker) {
    this.worker = worker
    worker.onLoad = (payload) => {
      this.#report = LoadMeter.decode(payload)
      for (const member of this.backlogged) {
        if (member.backlog === 0) this.backlogged.delete(member)
        member.onLoad?.()
      }
    }
  }

  /** The number of calls that are waiting for the event loop. They are the latest ones. */
  get backlog(): number {
    return Math.min(this.worker.inflight, (this.sent - this.#report.started) >>> 0)
  }

  /** The mean event loop time per call. */
  get costMs(): number {
    return this.#report.costMs
  }

  open(request: Request): Mux.MuxStream | undefined {
    return this.worker.mux.open(Buffer.from(JSON.stringify(request)))
  }

  /** Resolves to the trailer of the response, or to undefined on failure or timeout. */
  ask(request: Request, withinMs: number): Promise<string | undefined> {
    return this.worker.ask(JSON.stringify(request), withinMs)
  }

  /** Members share a pending ping. Until it is answered, the process has read none of their later calls either. */
  ping(): Promise<boolean> {
    return this.#ping ??= this.worker.ping().finally(() => this.#ping = undefined)
  }
}
