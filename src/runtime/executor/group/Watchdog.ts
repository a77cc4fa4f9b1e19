/** Watches a group's event loop from another thread, and tells the node which member blocks it or fills its memory.
 *
 * It samples the loop's `Activity`, and questions the loop itself only if that is running code or has grown.
 *
 * Invariants: F2 (a member has only a bounded effect on its neighbors), M5 (at most one question is pending). */
import { Session } from "node:inspector/promises"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as GroupControl from "../channel/GroupControl.ts"
import * as MessagePipe from "../guest/MessagePipe.ts"
import { Activity } from "./Activity.ts"
import { Fence } from "./Fence.ts"
import { findId } from "./GroupedUrl.ts"
import * as MemoryLedger from "./MemoryLedger.ts"
import type * as Probe from "./Probe.ts"
import * as StallDetector from "./StallDetector.ts"
import * as Starvation from "./Starvation.ts"

const quietIntervalMs = 200
const maxSleepMs = 5000
/** The time allowed for a full garbage collection. */
const collectionMs = 10_000
const timeoutMarginMs = 1500
/** When to measure again, if an unloaded member still seems to hold memory. */
const recheckMs = 1000
const samplingBytes = 512 * 1024

export interface Data extends GroupControl.Settings {
  readonly activity: SharedArrayBuffer
  readonly fence: SharedArrayBuffer
  /** The key of the `Probe` in the symbol registry. */
  readonly probe: string
}

interface Observation extends Omit<StallDetector.Timing, "elapsedMs"> {
  readonly sample: StallDetector.Sample
}

interface ProfileNode {
  readonly callFrame: { readonly url: string }
  readonly selfSize: number
  readonly children: ReadonlyArray<ProfileNode>
}

/** Adds each allocation to the innermost member on its stack. */
const attribute = (node: ProfileNode, sizes: Map<number, number>, outer?: number): Map<number, number> => {
  const member = findId(node.callFrame.url) ?? outer
  if (member !== undefined) sizes.set(member, (sizes.get(member) ?? 0) + node.selfSize / 2 ** 20)
  for (const child of node.children) attribute(child, sizes, member)
  return sizes
}

const largest = (sizes: ReadonlyMap<number, number>): ReadonlyArray<readonly [number, number]> =>
  [...sizes].sort((a, b) => b[1] - a[1]).slice(0, GroupControl.maxListed)

const report = (report: GroupControl.Report): void => MessagePipe.post({ _tag: "Report", report })

export class Watchdog {
  readonly #data: Data
  readonly #session = new Session()
  readonly #activity: Activity
  readonly #fence: Fence
  readonly #stalls: StallDetector.StallDetector
  readonly #ledger: MemoryLedger.MemoryLedger
  readonly #meter: (isMetering: boolean) => void
  readonly #parent = process.ppid
  #weighed = GroupControl.noMember
  #recheckAt: number | undefined
  /** The member in the latest sample. */
  #running = GroupControl.noMember
  /** Measures the loop's waits for a core, for as long as every sample is a question. */
  #starvedMs: (() => number) | undefined
  #meterTimer: NodeJS.Timeout | undefined
  /** The latest `Stalled` verdict. */
  #stall: string | undefined

  /** `meter` calls `Probe.meter` from the group's event loop. */
  constructor(data: Data, meter: (isMetering: boolean) => void) {
    this.#data = data
    this.#meter = meter
    this.#activity = new Activity(data.activity)
    this.#fence = new Fence(data.fence)
    this.#stalls = new StallDetector.StallDetector(data.limitMb)
    this.#ledger = new MemoryLedger.MemoryLedger(data.limitMb)
  }

  async run(): Promise<never> {
    this.#session.connectToMainThread()
    // A failure ends this thread, which `WatchdogMain` reports.
    void this.#session.post("HeapProfiler.startSampling", { samplingInterval: samplingBytes })

    let sampledAt = performance.now()
    let turns: number | undefined
    while (true) {
      const previous = turns
      turns = this.#activity.turns
      this.#checkParent()
      await this.#sample(sampledAt)

      const isIdle = turns === previous && this.#isSettled
      if (isIdle) this.#activity.sleep(turns, maxSleepMs)
      sampledAt = performance.now()
      const isQuiet = !isIdle && this.#stalls.isQuiet && !this.#ledger.isGrowth(this.#activity.usedMb)
      await sleep(isQuiet ? quietIntervalMs : StallDetector.intervalMs)
    }
  }

  /** Whether only a member's code could give the watchdog anything to do. */
  get #isSettled(): boolean {
    return this.#stalls.isSettled && this.#recheckAt === undefined && !this.#needsQuestion
  }

  get #needsQuestion(): boolean {
    return this.#activity.isRunning || this.#ledger.isGrowth(this.#activity.usedMb)
  }

  /** A blocked event loop cannot notice that the node has died. */
  #checkParent(): void {
    if (process.ppid !== this.#parent) process.kill(0, "SIGKILL")
  }

  async #sample(sampledAt: number): Promise<void> {
    const { sample, ...delays } = this.#needsQuestion ? await this.#question() : this.#observeIdle()
    const now = performance.now()
    this.#running = sample.member
    for (const verdict of this.#stalls.record(sample, { ...delays, elapsedMs: now - sampledAt })) this.#act(verdict)

    const { weighed } = this.#activity
    const isRecheckDue = this.#recheckAt !== undefined && now >= this.#recheckAt
    if (this.#ledger.record(sample, now) || isRecheckDue || weighed !== this.#weighed) await this.#audit(weighed)
  }

  #observeIdle(): Observation {
    this.#starvedMs = undefined
    const sample = {
      member: GroupControl.noMember,
      isLoading: false,
      limitMb: 0,
      turn: 0,
      usedMb: this.#activity.usedMb
    }
    return { sample, delayMs: 0, starvedMs: 0 }
  }

  async #question(): Promise<Observation> {
    const measureWait = this.#starvedMs ??= Starvation.measure()
    await this.#avoidTimeout()
    const askedAt = performance.now()
    const wasStalled = this.#stall !== undefined
    const sample = await this.#await(this.#ask("sample"))
    const delayMs = performance.now() - askedAt
    const starvedMs = measureWait()

    // Native code that has stalled the loop is interrupted as soon as it returns.
    if (!wasStalled && this.#stall !== undefined && delayMs - starvedMs >= StallDetector.stallMs) {
      this.#act({ _tag: "Stalled", member: sample.member, isOutOfMemory: false })
    }
    return { sample, delayMs, starvedMs }
  }

  /** Sends no probe while a load is about to time out; see `#onProbeError`. */
  async #avoidTimeout(): Promise<void> {
    while (Math.abs(this.#fence.remainingMs ?? timeoutMarginMs) < timeoutMarginMs) {
      await sleep(StallDetector.intervalMs)
    }
  }

  /** Waits for the event loop's thread to answer. Native code, such as `execSync`, cannot be interrupted. Ticks are
   * counted, because a process that was stopped or starved has not stalled. */
  #await<A>(answer: Promise<A>, extraMs = 0): Promise<A> {
    let waitedMs = -extraMs
    let starvedMs: (() => number) | undefined
    let tickedAt = performance.now()
    const timer = setInterval(() => {
      this.#checkParent()
      const elapsedMs = performance.now() - tickedAt
      tickedAt += elapsedMs
      // Native code may be filling the memory, which only the node can see.
      if (starvedMs === undefined) report({ _tag: "Running", member: this.#stalls.suspect })
      starvedMs ??= Starvation.measure()
      // The kernel reports a wait only once it has ended, so this may take back earlier ticks.
      waitedMs += (elapsedMs - starvedMs()) * Math.min(1, StallDetector.intervalMs / elapsedMs)
      if (waitedMs < (this.#fence.isLoading ? StallDetector.loadingStallMs : StallDetector.stallMs)) return
      this.#act({ _tag: "Stalled", member: GroupControl.noMember, isOutOfMemory: false })
    }, StallDetector.intervalMs)
    return answer.finally(() => clearInterval(timer))
  }

  async #ask<Name extends "sample" | "census">(
    name: Name
  ): Promise<ReturnType<Probe.Probe[Name]>> {
    const expression = `this[Symbol.for("${this.#data.probe}")].${name}()`
    while (true) {
      const answer = await this.#session.post("Runtime.evaluate", { expression, returnByValue: true, silent: true })
        .catch((error: unknown) => this.#onProbeError(error))
      if (answer?.result.value !== undefined) return answer.result.value
      // The probe was terminated, or the interrupted code has used up the stack.
      await sleep(StallDetector.intervalMs)
    }
  }

  /** A `vm` timeout that expires during a probe terminates that probe and all later ones, while the timed-out code keeps
   * running. */
  #onProbeError(error: unknown): undefined {
    if (!String(error).includes("Execution was terminated")) throw error
    this.#act({ _tag: "Stalled", member: this.#fence.evaluatingMember ?? this.#running, isOutOfMemory: false })
  }

  #act(verdict: StallDetector.Verdict): void {
    if (verdict._tag !== "Stalled") return report(verdict)
    // A later verdict may know more than the first.
    const text = JSON.stringify(verdict)
    if (text !== this.#stall) report({ ...verdict, started: this.#fence.close() })
    this.#stall = text
  }

  async #audit(weighed: number): Promise<void> {
    const began = performance.now()
    const isWeighing = weighed !== this.#weighed
    const isRecheck = !isWeighing && this.#recheckAt !== undefined
    // Only this slower collection returns memory to the system, which the node may be waiting for.
    if (isWeighing || isRecheck) {
      await this.#await(this.#session.post("HeapProfiler.collectGarbage"), collectionMs)
    }
    this.#weighed = weighed
    // This also collects the garbage.
    const { profile } = await this.#await(this.#session.post("HeapProfiler.getSamplingProfile"), collectionMs)
    const census = await this.#await(this.#ask("census"))
    const now = performance.now()
    const audit = { ...census, sampled: attribute(profile.head, new Map()) }
    const { guesses, isSuspicious } = this.#ledger.audit(audit, { now, tookMs: now - began })
    const total = census.heapMb + census.buffersMb
    report({ _tag: "Sizes", sizes: largest(audit.sampled), guesses: largest(guesses), total, weighed, isRecheck })

    const isInDoubt = isWeighing && (guesses.get(weighed) ?? 0) >= MemoryLedger.suspiciousMb
    this.#recheckAt = isInDoubt ? now + recheckMs : undefined
    if (!isSuspicious) return
    this.#meter(true)
    clearTimeout(this.#meterTimer)
    this.#meterTimer = setTimeout(this.#meter, MemoryLedger.meterMs, false)
  }
}
