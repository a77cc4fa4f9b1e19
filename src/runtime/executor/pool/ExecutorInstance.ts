/** The node's handle to a function that has a worker to itself. `HandlerInstance` and `UpstreamInstance` differ in how
 * their calls reach it.
 *
 * Invariants: F1 (every call ends exactly once, so calling a stopped instance fails the stream instead of throwing). */
import * as Executor from "../../../contract/protocol/Executor.ts"
import type { Mount } from "../../../contract/protocol/Volume.ts"
import * as Mux from "../../mux/Mux.ts"
import * as LoadMeter from "../guest/LoadMeter.ts"
import type { CpuWatch } from "./CpuWatch.ts"
import type { ExecutorWorker } from "./ExecutorWorker.ts"

/** A worker that has not sent a load report for this long is either idle or blocked. */
const SilentMs = 60

export interface Options extends Pick<Executor.Instance, "id" | "initMs" | "isSerial" | "start"> {
  /** A worker that has loaded the function. */
  readonly worker: ExecutorWorker
  readonly spec: Executor.StartSpec
  readonly cpu: CpuWatch
}

let instances = 0

export const nextId = (name: string): string => `${name}-${++instances}`

export abstract class ExecutorInstance implements Executor.Instance {
  readonly id: string
  readonly version: string
  readonly start: Executor.Instance["start"]
  readonly initMs: number
  readonly isSerial: boolean
  readonly exited: Promise<Executor.ExitReason>
  readonly unloaded: Promise<unknown>
  onLoad: (() => void) | undefined
  protected readonly worker: ExecutorWorker
  protected readonly spec: Executor.StartSpec
  protected readonly cpu: CpuWatch
  protected report: LoadMeter.Report = LoadMeter.noLoad
  #reportedAt = 0

  constructor({ cpu, id, initMs, isSerial = false, spec, start, worker }: Options) {
    this.id = id
    this.version = spec.version
    this.start = start
    this.initMs = initMs
    this.isSerial = isSerial
    this.exited = worker.retired
    this.unloaded = worker.exited
    this.worker = worker
    this.spec = spec
    this.cpu = cpu

    worker.onLoad = (payload) => {
      this.report = LoadMeter.decode(payload)
      this.#reportedAt = worker.clock.now()
      this.onLoad?.()
    }
  }

  abstract get backlog(): number | undefined
  abstract call(head: Executor.CallHead): Mux.MuxStream
  abstract ping(timeoutMs?: number): Promise<boolean>
  abstract isIdle(withinMs: number): Promise<boolean>
  abstract isDormant(withinMs: number): Promise<boolean>

  get inflight(): number {
    return this.worker.inflight
  }

  get isClosed(): boolean {
    return this.worker.mux.closed
  }

  get memoryMb(): number {
    return this.worker.memoryMb || Executor.guessMemoryMb(this.spec)
  }

  get isExposed(): boolean {
    return this.worker.isExposed
  }

  get unsaved(): Promise<ReadonlyArray<string>> {
    return this.worker.unsaved.promise
  }

  get discarded(): ReadonlyArray<string> | undefined {
    return this.worker.discarded
  }

  async findUnsaved(filter: Executor.DataFilter): Promise<ReadonlyArray<string>> {
    return (await this.worker.host.ask(this.worker.id, { _tag: "FindUnsaved", filter })).paths ?? []
  }

  async bequeath(volume: Mount): Promise<string | undefined> {
    return (await this.worker.host.ask(this.worker.id, { _tag: "Bequeath", volume })).error
  }

  get costMs(): number {
    return this.report.costMs
  }

  get isBlocked(): boolean {
    return this.report.isBlocked
  }

  get utilization(): number {
    const { costMs, utilization } = this.report
    const silentMs = this.worker.clock.now() - this.#reportedAt - SilentMs

    // A worker that is silent although calls are waiting for it has a blocked event loop.
    if (silentMs > 0 && (this.backlog ?? 0) > 0) return 1

    // A worker reports only when it starts calls, so it can be silent while it is busy with calls that resumed after
    // I/O. Trust the last report for as long as the in-flight calls are expected to take.
    return silentMs < this.inflight * costMs ? utilization : 0
  }

  stop(reason: string): Promise<void> {
    return this.worker.stop(reason)
  }

  /** Fails a call that could not be sent. */
  protected refuse(): Mux.MuxStream {
    const { reason } = this.worker
    return reason === undefined
      ? failedStream("capacity", "the instance has too many calls in flight, or the request headers are too large")
      : failedStream(reason.kind, reason.message)
  }
}

/** Returns a stream that fails asynchronously, so that the caller has time to attach its listeners. */
export const failedStream = (code: string, message: string): Mux.MuxStream => {
  const stream = { ...Mux.makeNullStream(), finished: true }
  queueMicrotask(() => stream.onError?.(code, message))
  return stream
}
