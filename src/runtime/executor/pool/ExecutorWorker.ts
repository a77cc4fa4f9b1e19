/** The node's connection to one worker, which is a thread or a process of an `ExecutorHost`.
 *
 * Invariants: F1 (every call ends exactly once, even if its worker exits), F2 (a worker that does not exit is killed
 * with its host). */
import type * as Net from "node:net"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as Clock from "../../../os/Clock.ts"
import * as BufferPool from "../../../os/net/BufferPool.ts"
import * as CpuWait from "../../../os/process/CpuWait.ts"
import * as Mux from "../../mux/Mux.ts"
import type { Upstream } from "../adapters/Upstream.ts"
import * as Control from "../channel/Control.ts"
import type * as GroupControl from "../channel/GroupControl.ts"
import * as Requests from "../channel/Requests.ts"
import { WriteBuffer } from "../channel/WriteBuffer.ts"
import type { Activity } from "../process/ProcessGroup.ts"
import * as CpuTimeout from "./CpuTimeout.ts"
import type { Launcher } from "./Launcher.ts"

/** The host operations that a worker needs. */
export interface Host {
  readonly clock: Clock.Clock
  readonly launcher: Launcher
  readonly runtime: "worker" | "process"
  /** If a worker outlives its grace period by this long, its whole host is killed. */
  readonly killMarginMs: number
  assign(id: number, memoryMb: number): void
  lowerPriority(worker: ExecutorWorker, nice: number): void
  serve(id: number): void
  ask(id: number, about: Control.DataQuestion): Promise<Control.DataAnswer>
  measure(id: number, started: number): void
  activityOf(worker: ExecutorWorker): Activity | undefined
  threadsOf(worker: ExecutorWorker): CpuWait.Threads
  kill(reason: Executor.ExitReason): void
  killWorker(id: number, graceMs: number): void
  killGroup(id: number): void
  killFor(worker: ExecutorWorker): void
}

/** How often to check whether a retired thread has finished its calls. */
const DrainPollMs = 20
/** How long to wait for the host to report why a connection closed. */
const ExitReasonTimeoutMs = 2000
/** How long an exiting worker may wait for a core before that counts against it. */
const maxExitWaitMs = 30_000

export class ExecutorWorker {
  readonly id: number
  readonly mux: Mux.Mux
  readonly host: Host
  readonly clock: Clock.Clock
  readonly exited: Promise<Executor.ExitReason>
  /** Resolves when the worker stops accepting calls. */
  readonly retired: Promise<Executor.ExitReason>
  /** Set as soon as the worker starts terminating. */
  reason: Executor.ExitReason | undefined
  /** How long the worker may take to exit once it is killed. */
  graceMs = 0
  isExposed = false
  /** The latest sample. A function can forge it, so it is capped at `maxMemoryMb`. */
  memoryMb = 0
  maxMemoryMb = Infinity
  /** The kernel's ID for a handler's thread, if known. */
  thread: number | undefined
  /** Whether it has sent a `WorkReport`, as it does before its first `waitUntil` task. */
  mayHaveTasks = false
  onLoad: ((payload: Uint8Array) => void) | undefined
  onReport: ((report: GroupControl.Report) => void) | undefined
  /** Called before the worker's calls fail. Until it `hasExited`, it may still start some. */
  onEnding: ((reason: Executor.ExitReason, hasExited: boolean) => void) | undefined
  /** Set if calls go directly to the app's port. `mux` then stays unconnected. */
  upstream: Upstream | undefined
  onListening: (() => void) | undefined
  discarded: ReadonlyArray<string> | undefined
  readonly unsaved = Promise.withResolvers<ReadonlyArray<string>>()
  readonly #socket: Net.Socket
  readonly #resolve: (reason: Executor.ExitReason) => void
  readonly #retire: (reason: Executor.ExitReason) => void
  readonly #pings = new Set<() => void>()
  #gone = false
  #cancelTimer: Clock.Cancel | undefined
  #latePath: string | undefined

  constructor(host: Host, id: number, socket: Net.Socket, latePath?: string) {
    this.#latePath = latePath
    this.host = host
    this.clock = host.clock
    this.id = id
    this.#socket = socket
    const exited = Promise.withResolvers<Executor.ExitReason>()
    const retired = Promise.withResolvers<Executor.ExitReason>()
    this.exited = exited.promise
    this.retired = retired.promise
    this.#resolve = exited.resolve
    this.#retire = retired.resolve
    const outgoing = new WriteBuffer(socket, () => this.mux)
    this.mux = new Mux.Mux({
      role: "client",
      maxStreams: Control.MaxStreams,
      buffers: BufferPool.shared,
      write: outgoing.write,
      onPending: outgoing.onPending,
      onLoad: (payload) => this.onLoad?.(payload),
      onBroken: (broken) =>
        this.kill({ kind: "crashed", message: `the worker thread sent an invalid message: ${broken}` })
    })
    socket.on("error", () => {})
    socket.on("close", () => {
      // Wait for the host to report why the worker exited, which usually takes only a moment.
      if (!this.#gone) this.#cancelTimer ??= this.clock.setTimer(ExitReasonTimeoutMs, () => this.kill(lost))
    })
  }

  /** Connects a worker that was created before its socket existed, and sends the buffered messages. */
  connect(): void {
    if (this.reason === undefined && this.#latePath !== undefined) {
      this.host.launcher.connect(this.#socket, this.#latePath)
      this.#socket.uncork()
    }
    this.#latePath = undefined
  }

  get inflight(): number {
    return this.upstream?.calls.size ?? this.mux.inflight
  }

  makeCpuMeter(): CpuWait.Meter {
    return CpuWait.makeMeter(() => this.#gone ? [] : this.host.threadsOf(this))
  }

  /** Updates `memoryMb`, unless the host does so often enough by itself. */
  remeasure(): void {
    this.host.launcher.monitor?.measure()
  }

  /** Sends the worker's calls to the port on which its app listens. */
  async useServer({ host, port }: { readonly host: string; readonly port: number }): Promise<void> {
    const { Upstream } = await import("../adapters/Upstream.ts")
    if (this.reason !== undefined) return
    this.upstream = new Upstream({
      host,
      port,
      onUnresponsive: (message) => this.kill({ kind: "crashed", message, isSilent: true }),
      onStuck: (message) => this.retire({ kind: "crashed", message, isSilent: true })
    })
    this.onListening?.()
  }

  /** See `Executor.Instance.ping`. */
  ping(timeoutMs?: number): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const failed = (): void => settle(false)
    const cancelTimer = timeoutMs === undefined ? undefined : this.clock.setTimer(timeoutMs, failed)
    const settle = (alive: boolean): void => {
      cancelTimer?.()
      this.#pings.delete(failed)
      resolve(alive)
    }
    this.#pings.add(failed)
    if (!this.mux.ping(() => settle(true))) settle(false)
    return promise
  }

  /** Resolves to the trailer of the response, or to undefined on failure or timeout. */
  ask(request: Requests.Request, withinMs: number): Promise<string | undefined> {
    const { promise, resolve } = Promise.withResolvers<string | undefined>()
    const stream = this.mux.open(Requests.encode(request))
    if (stream === undefined) return Promise.resolve(undefined)
    const cancelTimer = this.clock.setTimer(withinMs, () => {
      stream.cancel()
      resolve(undefined)
    })
    stream.onEnd = (trailer) => resolve(Buffer.from(trailer).toString())
    stream.onError = () => resolve(undefined)
    stream.end()
    return promise.finally(cancelTimer)
  }

  /** Asks a yes-or-no question. A failure or a timeout counts as no. */
  async confirm(query: Requests.Query, withinMs: number): Promise<boolean> {
    return await this.ask(query, withinMs) === Requests.yes
  }

  /** See `Executor.Instance.countTasks`. A function can forge the answer, so anything but two counts is ignored. */
  async countTasks(withinMs: number, member?: number): Promise<Executor.Tasks | undefined> {
    const answer = await this.ask({ _tag: "CountTasks", ...member !== undefined && { member } }, withinMs)
    const counts = /^(\d{1,9}) (\d{1,9})$/.exec(answer ?? "")
    if (counts !== null) return { running: Number(counts[1]), overdue: Number(counts[2]) }
    return this.mayHaveTasks ? undefined : { running: 0, overdue: 0 }
  }

  #failCalls(reason: Executor.ExitReason): void {
    const { kind, message } = reason
    const { onEnding } = this
    this.onEnding = undefined
    onEnding?.(reason, this.#gone)
    this.mux.closeAll(kind, message)
    this.upstream?.close(kind, message)
  }

  /** Terminates the thread. If an exit reason has already been recorded, `reason` is ignored. */
  kill(reason: Executor.ExitReason): void {
    if (this.#gone) return
    this.reason ??= reason
    this.#cancelTimer?.()
    this.host.killWorker(this.id, this.graceMs)
    this.#failCalls(this.reason)
    const clock = CpuTimeout.makeClock(this.clock, this.makeCpuMeter(), maxExitWaitMs)
    this.#cancelTimer = clock.setTimer(this.graceMs + this.host.killMarginMs, () => this.host.killFor(this))
  }

  /** Resolves once the worker has exited. */
  async stop(message: string): Promise<void> {
    this.kill({ kind: "stopped", message })
    await this.exited
  }

  /** Like `kill`, but without the grace period. */
  abort(reason: Executor.ExitReason): void {
    this.graceMs = 0
    this.kill(reason)
    this.host.killGroup(this.id)
  }

  /** Terminates the thread once its calls have finished or timed out. */
  retire(reason: Executor.ExitReason): void {
    if (this.reason !== undefined) return
    this.#retire(reason)
    const stopPolling = Clock.repeat(this.clock, DrainPollMs, () => {
      if (this.inflight === 0) this.kill(reason)
      if (this.reason !== undefined) stopPolling()
    })
  }

  /** Called when the host reports that the thread has exited. */
  ended(reason: Executor.ExitReason): void {
    if (this.#gone) return
    this.#gone = true
    this.#cancelTimer?.()
    this.reason ??= reason
    this.#failCalls(this.reason)
    this.#socket.destroy()
    for (const failed of this.#pings) failed()
    this.#resolve(this.reason)
    this.#retire(this.reason)
  }
}

export const lost: Executor.ExitReason = { kind: "crashed", message: "its connection closed" }
