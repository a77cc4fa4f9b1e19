/** Notices when the node is short of CPU, by sampling the threads that have work. An idle node sets no timer.
 *
 * Functions that merely use every core wait about as long as they run. A shortage is far worse than that, and lasts. */
import type * as Clock from "../../../os/Clock.ts"
import * as CpuWait from "../../../os/process/CpuWait.ts"

const windowMs = 5000
const baselineMs = 100
const maxSampled = 4
/** A window is short of CPU if the threads waited this long in all, and for this share of their runnable time. */
const minWaitMs = windowMs / 2
const minShare = 0.75
/** How many windows in a row begin a shortage, and how many end it. */
const shortWindows = 2
const calmWindows = 4

export interface Subject {
  makeCpuMeter(): CpuWait.Meter
}

export class CpuWatch {
  readonly #clock: Clock.Clock
  readonly #own: Subject
  readonly #meters = new Map<Subject, CpuWait.Meter>()
  #share: number | undefined
  /** The windows in a row that disagree with the current state. */
  #streak = 0

  /** `own` is the calling thread, which is sampled along with the others. */
  constructor(clock: Clock.Clock, own: Subject = { makeCpuMeter: () => CpuWait.makeMeter(CpuWait.ownThread) }) {
    this.#clock = clock
    this.#own = own
  }

  /** See `Executor.cpuShortage`. */
  get shortage(): number | undefined {
    return this.#share
  }

  /** Adds a busy instance to the sample, if there is room. This is on the hot path. */
  note(subject: Subject): void {
    if (this.#meters.size > maxSampled || this.#meters.has(subject)) return
    if (this.#meters.size === 0) this.#begin()
    this.#add(subject)
  }

  #add(subject: Subject): void {
    const meter = subject.makeCpuMeter()
    let hasBaseline = false
    this.#meters.set(subject, () => hasBaseline ? meter() : CpuWait.none)
    // The first reading is the baseline, which the call should not wait for.
    this.#clock.setTimer(baselineMs, () => {
      meter()
      hasBaseline = true
    }, { ref: false })
  }

  #begin(): void {
    this.#add(this.#own)
    this.#clock.setTimer(windowMs, () => this.#finish(), { ref: false })
  }

  #finish(): void {
    const total = { ranMs: 0, waitedMs: 0 }
    const waiting: Array<Subject> = []
    for (const [subject, meter] of this.#meters) {
      const usage = meter()
      total.ranMs += usage.ranMs
      total.waitedMs += usage.waitedMs
      if (usage.waitedMs >= minWaitMs / maxSampled) waiting.push(subject)
    }
    this.#meters.clear()
    const share = CpuWait.shareOf(total)
    const isShort = total.waitedMs >= minWaitMs && share >= minShare
    this.#streak = isShort === (this.#share !== undefined) ? 0 : this.#streak + 1
    if (this.#streak >= (isShort ? shortWindows : calmWindows)) this.#streak = 0
    if (this.#streak === 0) this.#share = isShort ? share : undefined
    if (isShort || this.#share !== undefined) this.#begin()
    // A slow start or a long call is noted only once.
    for (const subject of waiting) if (subject !== this.#own) this.note(subject)
  }
}
