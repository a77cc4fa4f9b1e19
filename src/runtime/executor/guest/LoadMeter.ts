/** Measures how busy a worker's event loop is, and encodes load reports for the gateway. Samples are taken between
 * batches of calls, so an idle worker needs no timer.
 *
 * A report consists of three big-endian u32 values and a flag: calls started, microseconds per call, utilization in
 * thousandths, and `isBlocked`. */
import * as CpuWait from "../../../os/process/CpuWait.ts"
import * as Frame from "../../mux/Frame.ts"

export const SampleMs = 25
/** The weight of earlier samples is multiplied by this factor whenever a sample is added. */
const Decay = 0.7
/** Below this utilization, no scaling decision depends on the exact figures. */
const lightUtilization = 0.1
/** A sample with less busy time is not worth asking the kernel about. */
const minWaitMs = 2

export interface Report {
  /** The number of calls started so far, modulo 2^32. */
  readonly started: number
  readonly costMs: number
  readonly utilization: number
  /** Whether the event loop needs no core for most of its busy time, as in `execSync`. */
  readonly isBlocked: boolean
}

export const noLoad: Report = { started: 0, costMs: 0, utilization: 0, isBlocked: false }

/** Counts the calls that were `sent` but had not started at the time of a report, whose count wraps at 32 bits. */
export const countWaiting = ({ started }: Report, sent: number): number => (sent - started) >>> 0

export const decode = (bytes: Uint8Array): Report => ({
  started: Frame.readU32(bytes, 0),
  costMs: Frame.readU32(bytes, 4) / 1000,
  utilization: Math.min(1, Frame.readU32(bytes, 8) / 1000),
  isBlocked: bytes[12] === 1
})

export interface Sources {
  /** Returns the instance's total busy time. */
  readonly activeMs?: () => number
  /** Measures the part of it that was spent waiting for a core. */
  readonly cpuWait?: CpuWait.Meter
  readonly now?: () => number
}

export class LoadMeter {
  readonly #bytes = new Uint8Array(13)
  readonly #activeMs: () => number
  readonly #cpuWait: CpuWait.Meter
  readonly #now: () => number
  #at: number
  #active: number
  #started = 0
  #busyMs = 0
  /** The part of `#busyMs` that was spent on a core. */
  #ranMs = 0
  #calls = 0
  #costMs = 0
  #utilization = 0
  #reported = { costMs: 0, utilization: 0 }

  constructor({
    activeMs = (): number => performance.eventLoopUtilization().active,
    cpuWait = CpuWait.makeMeter(CpuWait.ownThread),
    now = (): number => performance.now()
  }: Sources = {}) {
    this.#cpuWait = cpuWait
    this.#activeMs = activeMs
    this.#now = now
    this.#at = now()
    this.#active = activeMs()
  }

  /** Must be invoked when a call arrives. If the worker has been mostly idle, this discards the busy time since the
   * last sample, so that background work does not count toward the cost of the new call. */
  resume(): void {
    const pauseMs = this.#now() - this.#at
    if (pauseMs < 10 * SampleMs) return
    const active = this.#activeMs()
    if (active - this.#active < pauseMs / 2) this.#active = active
  }

  /** Returns a report if `isNeeded` is set, or if a sample is due and tells the gateway something new. The returned
   * buffer is reused for the next report. */
  report(started: number, isNeeded: boolean): Uint8Array | undefined {
    const now = this.#now()
    const isDue = now - this.#at >= SampleMs && started > this.#started
    if (isDue) this.#sample(started, now)
    if (!isNeeded && (!isDue || this.#isSteady)) return undefined
    this.#reported = { costMs: this.#costMs, utilization: this.#utilization }
    Frame.writeU32(this.#bytes, 0, started)
    Frame.writeU32(this.#bytes, 4, Math.ceil(this.#costMs * 1000))
    Frame.writeU32(this.#bytes, 8, this.#utilization * 1000)
    this.#bytes[12] = Number(this.#ranMs < this.#busyMs / 2)
    return this.#bytes
  }

  /** Whether the load is still light, at about the reported cost. A lightly used worker takes a sample for nearly every
   * call, and reporting each would double its writes. */
  get #isSteady(): boolean {
    const { costMs, utilization } = this.#reported
    return Math.max(utilization, this.#utilization) < lightUtilization &&
      this.#costMs < 2 * costMs && costMs < 2 * this.#costMs
  }

  /** A wait for a core keeps the event loop busy, but is not part of a call's cost. The measurement can cover earlier
   * samples too, so only its share of this one counts. */
  #split(busyMs: number): CpuWait.Usage {
    if (busyMs < minWaitMs) return { ranMs: busyMs, waitedMs: 0 }
    const usage = this.#cpuWait()
    const waitedMs = Math.min(usage.waitedMs, busyMs * CpuWait.shareOf(usage))
    return { ranMs: Math.min(usage.ranMs, busyMs - waitedMs), waitedMs }
  }

  #sample(started: number, now: number): void {
    const active = this.#activeMs()
    const busyMs = Math.max(0, active - this.#active)
    // The first call includes lazy initialization, so its duration is not representative.
    if (started > 1) {
      const { ranMs, waitedMs } = this.#split(busyMs)
      this.#busyMs = this.#busyMs * Decay + busyMs - waitedMs
      this.#ranMs = this.#ranMs * Decay + ranMs
      this.#calls = this.#calls * Decay + started - this.#started
      this.#costMs = this.#busyMs / this.#calls
    }
    this.#utilization = busyMs / (now - this.#at)
    this.#at = now
    this.#active = active
    this.#started = started
  }
}
