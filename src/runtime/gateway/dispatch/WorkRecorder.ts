/** Records the work that a call's status does not cover, and the errors behind failures. See `Work.Kind`.
 *
 * Invariants: M5 (the abandoned calls that it follows are bounded, and each has a deadline). */
import * as CallSample from "../../../contract/protocol/CallSample.ts"
import * as Causes from "../../../contract/protocol/Causes.ts"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type * as JobLink from "../../../contract/protocol/JobLink.ts"
import * as Work from "../../../contract/protocol/Work.ts"
import type { CallSampler, Mask, MeasuredPool, Version } from "../metrics/CallSampler.ts"
import type { Outcome } from "../metrics/Outcomes.ts"
import type { Call } from "./Call.ts"

const maxFollowed = 4096
/** A call with less time left is decided before the checks could take it for a hang. */
const longMs = 45_000

export interface Options {
  readonly sampler: CallSampler
  readonly now: () => number
  /** Masks the secrets that this node's instances hold. */
  readonly maskOutput: Mask
  /** Also masks the secrets of a version that runs elsewhere, which is slower. */
  readonly maskRequest: Mask
}

/** Whether the function had been silent for most of a response that is not meant to stay open. */
const hasStalled = (call: Call, now: number): boolean => {
  const silentMs = now - Math.max(call.respondedAt, call.lifetime.activeAt)
  return silentMs >= Math.max(CallSample.stallMs, (now - call.respondedAt) / 2) && call.awaited === undefined &&
    call.pool.rules.streams !== "at-once" && call.content !== "events" && call.content !== "websocket"
}

export class WorkRecorder {
  readonly #options: Options
  /** The abandoned calls that may still be running on this node, by version and call ID. */
  readonly #followed = new Map<string, { readonly manifest: Version; readonly deadline: number }>()

  constructor(options: Options) {
    this.#options = options
  }

  /** Call it while the call still has its instance and its buffers. */
  onCallEnded(call: Call, outcome: Outcome, now: number): void {
    const { info, pool: { manifest } } = call
    const { sampler } = this.#options
    if (info.isProbe === true) return
    if (!call.replied) return outcome === "aborted" ? this.#follow(call, now) : undefined
    if (!info.entry) return
    if (outcome === "ok") return sampler.work(manifest, "body")?.succeed(now)
    if ((outcome !== "aborted" && outcome !== "timeout") || !hasStalled(call, now)) return
    sampler.work(manifest, "body")?.fail(now)
    sampler.blame(manifest, "body", "path", info.url)
  }

  #follow({ arrivedAt, deadline, info, node, pool: { manifest }, slot }: Call, now: number): void {
    if (node !== undefined || now - arrivedAt < CallSample.stallMs) return
    // A queued call never runs, and a server on a port cannot respond once its connection has closed.
    if (slot?.hasEventLoop !== true) return this.#options.sampler.work(manifest, "abandoned")?.fail(now)
    if (this.#followed.size < maxFollowed) {
      this.#followed.set(`${manifest.version} ${info.callId}`, { manifest, deadline })
    }
  }

  onReport(version: Version, { error, failed, finished, succeeded }: Executor.WorkReport): void {
    const { now, sampler } = this.#options
    if (succeeded > 0) sampler.work(version, "task")?.succeed(now(), succeeded)
    if (failed > 0) {
      sampler.work(version, "task")?.fail(now(), failed)
      this.onError(version, "task", error)
    }
    for (const callId of finished) {
      if (this.#followed.delete(`${version.version} ${callId}`)) sampler.work(version, "abandoned")?.succeed(now())
    }
  }

  onAttempt(version: Version, kind: Work.Kind, outcome: JobLink.Outcome): void {
    const { now, sampler } = this.#options
    if (outcome._tag === "Shed") return
    if (outcome._tag === "Done") return sampler.work(version, kind)?.succeed(now())
    sampler.work(version, kind)?.fail(now())
    // The rest of such a message is advice for a caller.
    sampler.blame(version, kind, "reason", this.summarize(version, outcome.message).replace(/;.*/, ""))
  }

  /** Returns the error as it may appear in an alert. */
  onHandlerError({ info, pool: { manifest } }: Call, message: string): string {
    const summary = this.onError(manifest, "call", message)
    const run = Work.kindOfRun(info.callId)
    if (run !== undefined) this.#options.sampler.blame(manifest, run, "error", summary)
    return summary
  }

  /** Returns the error as it may appear in an alert. */
  onError(version: Version, kind: Causes.Kind, message: string): string {
    const summary = this.summarize(version, message)
    this.#options.sampler.blame(version, kind, "error", summary)
    return summary
  }

  /** See `CallSampler.take`. */
  takeSamples(pools: Iterable<MeasuredPool>): ReadonlyArray<CallSample.CallSample> {
    const { maskRequest, sampler } = this.#options
    const now = this.#options.now()
    for (const [key, { deadline, manifest }] of this.#followed) {
      const counter = sampler.work(manifest, "abandoned")
      if (counter !== undefined && deadline - now > longMs) counter.isRunning = true
      if (deadline > now) continue
      this.#followed.delete(key)
      counter?.fail(now)
    }
    return sampler.take(pools, now, maskRequest)
  }

  /** Masks an error of a local instance, and reduces it to its first line. */
  summarize(version: Version, message: string): string {
    return Causes.summarizeError(this.#options.maskOutput(version, message))
  }
}
