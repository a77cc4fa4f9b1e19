/** The node's handle to a worker thread that runs a function.
 *
 * Invariants: F1 (calling a stopped instance fails the call's stream instead of throwing). */
import type * as Clock from "../../../os/Clock.ts"
import * as Executor from "../../../platform/functions/protocol/Executor.ts"
import * as HeaderBlock from "../../../platform/functions/protocol/HeaderBlock.ts"
import * as WorkerdLink from "../../../platform/functions/protocol/WorkerdLink.ts"
import * as Mux from "../../mux/Mux.ts"
import * as CallText from "../channel/CallText.ts"
import * as Control from "../channel/Control.ts"
import * as LoadMeter from "../guest/LoadMeter.ts"
import type { CpuWatch } from "./CpuWatch.ts"
import type { ExecutorWorker } from "./ExecutorWorker.ts"
import { loadError, oversized, startError } from "./StartFailure.ts"

/** A worker that has not sent a load report for this long is either idle or blocked. */
const SilentMs = 60

export interface Loading {
  readonly began: number
  readonly nice: number
  /** Measures `timeoutMs`. */
  readonly clock: Clock.Clock
  readonly timeoutMs: number
  /** See `CompileCache.read`. */
  readonly compiled: Uint8Array | undefined
}

let instances = 0

export const nextId = (name: string): string => `${name}-${++instances}`

/** Tells a Worker's gate what the gateway has established about a call. */
const withCaller = (head: Executor.CallHead): Executor.CallHead => ({
  ...head,
  headers: head.headers + HeaderBlock.fromPairs([
    [WorkerdLink.clientHeader, head.client ?? ""],
    [WorkerdLink.originHeader, head.origin ?? ""],
    ...head.isHealthCheck === true ? [[WorkerdLink.healthHeader, "1"] as const] : []
  ])
})

export class ExecutorInstance implements Executor.Instance {
  readonly id: string
  readonly name: string
  readonly version: string
  readonly start: "prewarmed" | "cold"
  readonly exited: Promise<Executor.ExitReason>
  readonly #worker: ExecutorWorker
  readonly #spec: Executor.StartSpec
  readonly #cpu: CpuWatch
  #initMs = 0
  #sent = 0
  #report: LoadMeter.Report = { started: 0, costMs: 0, utilization: 0 }
  #reportedAt = 0
  #measuredAt = -Infinity
  onLoad: (() => void) | undefined

  constructor(made: {
    readonly worker: ExecutorWorker
    readonly spec: Executor.StartSpec
    readonly start: "prewarmed" | "cold"
    readonly cpu: CpuWatch
  }) {
    this.id = nextId(made.spec.name)
    this.name = made.spec.name
    this.version = made.spec.version
    this.start = made.start
    this.exited = made.worker.retired
    this.#worker = made.worker
    this.#spec = made.spec
    this.#cpu = made.cpu
    made.worker.onLoad = (payload) => {
      this.#report = LoadMeter.decode(payload)
      this.#reportedAt = this.#worker.clock.now()
      this.onLoad?.()
    }
  }

  get initMs(): number {
    return this.#initMs
  }

  get inflight(): number {
    return this.#worker.inflight
  }

  get isClosed(): boolean {
    return this.#worker.mux.closed
  }

  get backlog(): number | undefined {
    if (this.#worker.upstream !== undefined) return undefined
    return Math.min(this.inflight, (this.#sent - this.#report.started) >>> 0)
  }

  get memoryMb(): number {
    return this.#worker.memoryMb || Executor.guessMemoryMb(this.#spec)
  }

  get unsaved(): Promise<ReadonlyArray<string>> {
    return this.#worker.unsaved.promise
  }

  get discarded(): ReadonlyArray<string> | undefined {
    return this.#worker.discarded
  }

  get costMs(): number {
    return this.#report.costMs
  }

  get utilization(): number {
    const { costMs, utilization } = this.#report
    const silentMs = this.#worker.clock.now() - this.#reportedAt - SilentMs
    if (silentMs > 0 && (this.backlog ?? 0) > 0) return 1
    // A worker reports only when it starts calls, so it can be silent while it is busy with calls that resumed after
    // I/O. Trust the last report for as long as the in-flight calls are expected to take.
    return silentMs < this.inflight * costMs ? utilization : 0
  }

  /** Loads the bundle. Resolves to a new entry for the `CompileCache`, if there is one. Rejects with `StartError`. */
  init({ began, clock, compiled, nice, timeoutMs }: Loading): Promise<Uint8Array | undefined> {
    const { bundlePath, env, limits: { memoryMb }, name, version } = this.#spec
    const isCached = compiled !== undefined
    const head: Control.StartHead = { name, version, bundlePath, env, memoryMb, nice, isCached }
    const { promise, reject, resolve } = Promise.withResolvers<Uint8Array | undefined>()
    this.#worker.host.lowerPriority(this.#worker, nice)
    const stream = this.#worker.mux.open(Buffer.from(JSON.stringify(head)))
    if (stream === undefined) {
      const ended = this.#worker.reason
      reject(ended === undefined ? oversized() : startError(ended.kind, ended.message, ended.exitCode))
      return promise
    }
    this.#cpu.note(this.#worker)
    const cancelTimer = clock.setTimer(
      timeoutMs,
      () => reject(startError("init-timeout", `${name} did not load within ${timeoutMs} ms`))
    )
    stream.onError = (code, message) => {
      cancelTimer()
      reject(loadError(code, message, this.#worker.reason))
    }
    const chunks: Array<Uint8Array> = []
    let room = isCached ? Control.MaxCompiledBytes : 0
    stream.onData = (chunk) => {
      room -= chunk.length
      if (room >= 0) chunks.push(chunk)
      stream.consumed(chunk.length)
    }
    stream.onEnd = this.#worker.onListening = () => {
      cancelTimer()
      this.#initMs = this.#worker.clock.now() - began
      this.#worker.host.serve(this.#worker.id)
      resolve(chunks.length > 0 && room >= 0 ? Buffer.concat(chunks.splice(0)) : undefined)
    }
    if (compiled !== undefined) stream.write(compiled)
    stream.end()
    return promise
  }

  log(log: Executor.Log): void {
    this.#spec.onLog?.(log)
  }

  call(head: Executor.CallHead): Mux.MuxStream {
    const { upstream } = this.#worker
    this.#cpu.note(this.#worker)
    if (upstream !== undefined && !this.isClosed) {
      const stream = this.#spec.options?.workerd === undefined
        ? upstream.call(head)
        : upstream.call(withCaller(head), { resetsWebSocket: true })
      this.#measure()
      return stream
    }
    const stream = this.#worker.mux.open(CallText.encode(head), head.hasBody === false)
    if (stream !== undefined) {
      this.#sent++
      this.#worker.host.launcher.monitor?.wake()
      return stream
    }
    const { reason } = this.#worker
    return reason === undefined
      ? failedStream("capacity", "the instance has too many calls in flight, or the request headers are too large")
      : failedStream(reason.kind, reason.message)
  }

  /** Counts a call that went directly to the app's port. Only the supervisor can measure the app's CPU time. */
  #measure(): void {
    const now = this.#worker.clock.now()
    this.#sent++
    if (now - this.#measuredAt <= LoadMeter.SampleMs) return
    this.#measuredAt = now
    this.#worker.host.measure(this.#worker.id, this.#sent)
  }

  ping(timeoutMs?: number): Promise<boolean> {
    // HTTP has no ping. `Upstream` detects a hung server by its timeouts instead.
    if (this.#worker.upstream !== undefined) return Promise.resolve(!this.isClosed)
    return this.#worker.ping(timeoutMs)
  }

  isIdle(withinMs: number): Promise<boolean> {
    if (this.inflight > 0) return Promise.resolve(false)
    if (this.#worker.upstream !== undefined) return Promise.resolve(!this.isClosed)
    return this.#ask(Control.isIdle, withinMs)
  }

  isDormant(withinMs: number): Promise<boolean> {
    if (this.inflight > 0 || this.#worker.host.runtime === "process") return Promise.resolve(false)
    return this.#ask(Control.isDormant, withinMs)
  }

  async #ask(question: string, withinMs: number): Promise<boolean> {
    return await this.#worker.ask(question, withinMs) === Control.idle
  }

  async stop(reason: string): Promise<void> {
    this.#worker.kill({ kind: "stopped", message: reason })
    await this.#worker.exited
  }
}

/** Returns a stream that fails asynchronously, so that the caller has time to attach its listeners. */
export const failedStream = (code: string, message: string): Mux.MuxStream => {
  const stream = { ...Mux.makeNullStream(), finished: true }
  queueMicrotask(() => stream.onError?.(code, message))
  return stream
}
