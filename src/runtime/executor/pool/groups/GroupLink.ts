/** The connection that the members of a group's process share, and that process's load. */
import * as LoadMeter from "../../guest/LoadMeter.ts"
import type { ExecutorWorker } from "../ExecutorWorker.ts"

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
  #report: LoadMeter.Report = LoadMeter.noLoad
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
    return Math.min(this.worker.inflight, LoadMeter.countWaiting(this.#report, this.sent))
  }

  /** The mean event loop time per call. */
  get costMs(): number {
    return this.#report.costMs
  }

  /** Members share a pending ping. Until it is answered, the process has read none of their later calls either. */
  ping(): Promise<boolean> {
    this.#ping ??= this.worker.ping().finally(() => {
      this.#ping = undefined
    })
    return this.#ping
  }
}
