/** Sums the samples that wait for a node's next health report: its own, and on a replica those of its workers. PURE.
 *
 * Invariants: M5 (one sample for each version, and a bounded number of versions). */
import { maxFunctions } from "../../../contract/protocol/CallHistogram.ts"
import * as CallSample from "../../../contract/protocol/CallSample.ts"

/** The calls since the previous batch, with times relative to the moment of sending. A batch is sent at most once, and
 * `hasGap` means that an earlier one may have been lost. */
export interface Batch {
  readonly samples: ReadonlyArray<CallSample.CallSample>
  readonly hasGap: boolean
}

export class Outbox {
  hasGap = false
  readonly #samples = new Map<string, CallSample.CallSample>()

  get isEmpty(): boolean {
    return this.#samples.size === 0 && !this.hasGap
  }

  /** `time` is the monotonic time to which the batch's times are relative. */
  add({ hasGap, samples }: Batch, time: number): void {
    this.hasGap ||= hasGap
    for (const each of samples) {
      const sample = CallSample.shift(each, time)
      const known = this.#samples.get(sample.version)
      if (known === undefined && this.#samples.size >= maxFunctions) this.hasGap = true
      else this.#samples.set(sample.version, known === undefined ? sample : CallSample.add(known, sample))
    }
  }

  take(time: number): Batch | undefined {
    if (this.isEmpty) return undefined
    const batch = {
      hasGap: this.hasGap,
      samples: Array.from(this.#samples.values(), (_) => CallSample.shift(_, -time))
    }
    this.#samples.clear()
    this.hasGap = false
    return batch
  }
}
