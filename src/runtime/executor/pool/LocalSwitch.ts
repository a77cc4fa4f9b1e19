/** Switches Node.js instances to the local listener once the node is stopping. See `LocalServer`. */
import * as Control from "../channel/Control.ts"
import type { ExecutorWorker } from "./ExecutorWorker.ts"

/** How long a blocked instance can keep the HTTP listener open. It still switches once it reads the message. */
const withinMs = 5000

const notify = async (worker: ExecutorWorker): Promise<ReadonlyArray<number>> => {
  if (worker.upstream !== undefined) return []
  const ports = await worker.ask(Control.useLocalListener, withinMs)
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

  /** Resolves to the client ports of the instances' connections to the HTTP listener. */
  async turnOn(): Promise<ReadonlySet<number>> {
    this.#isOn = true
    const replies = [...this.#workers].map(notify)
    this.#workers.clear()
    return new Set((await Promise.all(replies)).flat())
  }
}
