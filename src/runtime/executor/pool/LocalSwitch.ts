/** Switches Node.js instances to the local listener once the node is stopping. See `LocalServer`. */
import type { ExecutorWorker } from "./ExecutorWorker.ts"

/** An instance can be blocked for as long as the longest call. The caller decides how long to wait. */
const withinMs = 3_600_000

const notify = async (worker: ExecutorWorker): Promise<ReadonlyArray<number>> => {
  if (worker.upstream !== undefined) return []
  const ports = await worker.ask({ _tag: "UseLocalListener" }, withinMs)
  return ports?.match(/\d+/g)?.map(Number) ?? []
}

export class LocalSwitch {
  readonly #workers = new Set<ExecutorWorker>()
  #isOn = false

  /** Call it before the worker loads a function, because top-level code may call the node too. */
  add(worker: ExecutorWorker): void {
    if (this.#isOn) return void notify(worker)
    this.#workers.add(worker)
    void worker.exited.then(() => this.#workers.delete(worker))
  }

  /** Returns each instance's reply: the client ports of its connections to the HTTP listener. */
  turnOn(): ReadonlyArray<Promise<ReadonlyArray<number>>> {
    this.#isOn = true
    const replies = [...this.#workers].map(notify)
    this.#workers.clear()
    return replies
  }
}
