/** Virtual time and seeded choices. Between two events, every promise that can settle does. */
import assert from "node:assert"
import * as Prng from "../../../src/library/swim/Prng.ts"
import type * as Clock from "../../../src/os/Clock.ts"

export class Agenda implements Clock.Clock {
  #time = 0
  readonly #events: Array<{ readonly at: number; run: () => void }> = []
  readonly #random: Prng.Prng

  constructor(seed: number) {
    this.#random = Prng.make(seed)
  }

  readonly now = (): number => this.#time

  readonly setTimer = (ms: number, run: () => void): Clock.Cancel => {
    const event = { at: this.#time + ms, run }
    this.#events.splice(this.#events.findLastIndex(({ at }) => at <= event.at) + 1, 0, event)
    return () => void (event.run = () => {})
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.setTimer(ms, resolve))
  }

  below(bound: number): number {
    return Prng.below(this.#random, bound)
  }

  chance(probability: number): boolean {
    return Prng.float(this.#random) < probability
  }

  pick<A>(items: ReadonlyArray<A>): A {
    return items[this.below(items.length)] ?? assert.fail()
  }

  /** Incompressible. */
  bytes(length: number): Buffer {
    const words = Uint32Array.from({ length: Math.ceil(length / 4) }, () => Prng.next(this.#random))
    return Buffer.from(words.buffer, 0, length)
  }

  /** Runs events until none is left. Returns whether `work` has ended by then. */
  async finish(work: Promise<unknown>): Promise<boolean> {
    let hasEnded = false
    const ended = work.finally(() => hasEnded = true)
    ended.catch(() => {})
    for (let count = 0; count < 1e6; count++) {
      await new Promise(setImmediate)
      const event = this.#events.shift()
      if (event === undefined) return hasEnded && await ended.then(() => true)
      this.#time = event.at
      event.run()
    }
    return false
  }
}
