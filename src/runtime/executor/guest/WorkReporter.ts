/** Tells the node how the work ended that no caller waits for. An isolated outcome is sent at once, and a burst in batches.
 *
 * Invariants: M5 (a batch has a bounded size). */
import * as Control from "../channel/Control.ts"
import * as StackTraces from "../StackTraces.ts"
import * as FunctionScope from "./FunctionScope.ts"
import * as LogCapture from "./LogCapture.ts"

const batchMs = 250

class WorkReporter {
  #hasTasks = false
  #succeeded = 0
  #failed = 0
  #error = ""
  readonly #finished: Array<string> = []
  #sentAt = -Infinity
  #timer: NodeJS.Timeout | undefined

  /** The first task sends an empty report. If it then blocks the event loop, the node still knows to wait for it. */
  onTaskStarted(): void {
    if (!this.#hasTasks) LogCapture.sendReport({ succeeded: 0, failed: 0, error: "", finished: [] })
    this.#hasTasks = true
  }

  onTaskSucceeded(): void {
    this.#succeeded++
    this.#schedule()
  }

  onTaskFailed(error: unknown): void {
    if (this.#failed++ === 0) this.#error = StackTraces.describe(error)
    this.#schedule()
  }

  onLateResponse(callId: string): void {
    if (this.#finished.push(callId) < Control.MaxFinished) this.#schedule()
    else this.#send()
  }

  #schedule(): void {
    if (performance.now() - this.#sentAt >= batchMs) this.#send()
    else this.#timer ??= setTimeout(() => this.#send(), batchMs).unref()
  }

  #send(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#sentAt = performance.now()
    const finished = this.#finished.splice(0)
    LogCapture.sendReport({ succeeded: this.#succeeded, failed: this.#failed, error: this.#error, finished })
    this.#succeeded = this.#failed = 0
    this.#error = ""
  }
}

export const current: () => WorkReporter = FunctionScope.local(() => new WorkReporter())
