/** The node's handle to one member of a group's process.
 *
 * Invariants: F1 (every call ends exactly once, and is reported as `unread` only if the process will never start
 * it). */
import * as Executor from "../../../../contract/protocol/Executor.ts"
import * as Clock from "../../../../os/Clock.ts"
import type * as Mux from "../../../mux/Mux.ts"
import * as CallText from "../../channel/CallText.ts"
import * as GroupControl from "../../channel/GroupControl.ts"
import * as Requests from "../../channel/Requests.ts"
import { failedStream, nextId } from "../ExecutorInstance.ts"
import { loadError, oversized, startError } from "../StartFailure.ts"
import type { GroupLink } from "./GroupLink.ts"
import * as GroupPolicy from "./GroupPolicy.ts"

const lostProcess = "the group's process stopped responding"
const drainPollMs = 20
/** How long a draining member may take to say whether it has background work, and to finish that work. */
const idleWithinMs = 500
const backgroundMs = 30_000
/** Every member counts as light, because a heavy one moves out. A neighbor's work must not make it shed calls. */
const maxCostMs = 1

export interface Loading {
  readonly began: number
  readonly nice: number
  readonly timeoutMs: number
  /** The path at which the process finds the bundle. */
  readonly bundlePath: string
}

/** A member that could not load in this process, through no fault of its code. */
export type Refusal =
  | { readonly _tag: "Unshareable"; readonly cause: "blocking" | "unshareable"; readonly detail: string }
  | { readonly _tag: "HostLost" }
  | { readonly _tag: "Starved"; readonly detail: string }

export interface Options {
  readonly link: GroupLink
  readonly member: number
  readonly spec: Executor.StartSpec
  readonly start: Executor.Instance["start"]
  readonly graceMs: number
  /** Unloads the member. */
  readonly unload: (member: GroupedInstance, graceMs: number) => Promise<void>
}

const fail = (stream: Mux.MuxStream, code: string, message: string): void => {
  if (stream.finished) return
  stream.cancel()
  stream.onError?.(code, message)
}

/** Returns the refusal that a failed `Load` stream stands for, unless the member's own code has failed. */
const refusalOf = (code: string, detail: string): Refusal | undefined => {
  switch (code) {
    case Executor.displaced:
      return { _tag: "HostLost" }
    case GroupControl.starved:
      return { _tag: "Starved", detail }
    case GroupControl.tooSlow:
      return { _tag: "Unshareable", cause: "blocking", detail }
    case GroupControl.unshareable:
      return { _tag: "Unshareable", cause: "unshareable", detail }
    default:
      return undefined
  }
}

const errorOf = (code: string, message: string, ended: Executor.ExitReason | undefined): Executor.StartError => {
  if (code === "timeout") return startError("init-timeout", message)
  if (code !== "exited") return loadError(code, message, ended)

  const exitCode = Number(message)
  return startError("crashed", `it exited with code ${exitCode}`, exitCode)
}

export class GroupedInstance implements Executor.Instance, GroupPolicy.Usage {
  readonly id: string
  /** Identifies the member within its process. */
  readonly member: number
  readonly spec: Executor.StartSpec
  readonly version: string
  readonly start: Executor.Instance["start"]
  readonly isShared = true
  readonly exited: Promise<Executor.ExitReason>
  /** Resolves once its code has stopped running. */
  readonly unloaded: Promise<void>
  initMs = 0
  isSerial = false
  /** The estimated size of its code, and of everything else that it retains. */
  codeMb = GroupPolicy.unknownMemberMb
  dataMb = 0
  guessedMb = 0
  /** See `GroupPolicy.Usage`. */
  share = 0
  calls = 0
  onLoad: (() => void) | undefined
  onSuperseded: (() => void) | undefined
  readonly #options: Options
  readonly #link: GroupLink
  readonly #clock: Clock.Clock
  readonly #prefix: string
  readonly #exit: (reason: Executor.ExitReason) => void
  /** Owns the calls that are safe to repeat, and the others. */
  readonly #reads: Mux.StreamOwner = { inflight: 0 }
  readonly #writes: Mux.StreamOwner = { inflight: 0 }
  /** The position of its latest call among all calls of the process. */
  #position = 0
  #loading: Mux.MuxStream | undefined
  #reason: Executor.ExitReason | undefined
  readonly #unloading = Promise.withResolvers<void>()
  #isUnloading = false

  constructor(options: Options) {
    const { promise, resolve } = Promise.withResolvers<Executor.ExitReason>()
    this.id = nextId(options.spec.name)
    this.member = options.member
    this.spec = options.spec
    this.version = options.spec.version
    this.start = options.start
    this.exited = promise
    this.unloaded = this.#unloading.promise
    this.#exit = resolve
    this.#options = options
    this.#link = options.link
    this.#clock = options.link.worker.clock
    this.#prefix = `${options.member}\n`
  }

  get inflight(): number {
    return this.#reads.inflight + this.#writes.inflight
  }

  get isClosed(): boolean {
    return this.#reason !== undefined
  }

  get isLoading(): boolean {
    return this.#loading?.finished !== true
  }

  get isUnloading(): boolean {
    return this.#isUnloading
  }

  get backlog(): number {
    const { inflight } = this
    if (inflight === 0) return 0

    // The process starts calls in order, so the waiting calls that came after this member's latest one are not its own.
    const laterCalls = this.#link.sent - this.#position
    return Math.max(0, Math.min(inflight, this.#link.backlog - laterCalls))
  }

  get memoryMb(): number {
    return this.codeMb + this.dataMb + this.guessedMb
  }

  get limitMb(): number {
    return this.spec.limits.memoryMb
  }

  get costMs(): number {
    return Math.min(maxCostMs, this.#link.costMs)
  }

  get utilization(): number {
    return this.share
  }

  /** Loads the bundle. Rejects with `StartError`. */
  init({ began, bundlePath, nice, timeoutMs }: Loading): Promise<Refusal | undefined> {
    if (this.isClosed) return Promise.resolve({ _tag: "HostLost" })

    const { env, limits: { memoryMb }, name, options, version } = this.spec
    const settings = { memoryMb, timeoutMs: this.spec.limits.timeoutMs, checks: options?.groupChecks }
    const start = { name, version, bundlePath, env, nice, ...settings }
    const stream = this.#link.worker.mux.open(Requests.encode({ _tag: "Load", member: this.member, start }))
    if (stream === undefined) return Promise.reject(oversized())
    this.#loading = stream

    // The timeout starts with the response's head, because the time behind other members' loads does not count.
    let cancelTimer: Clock.Cancel | undefined
    stream.onHead = () => {
      const message = `${name} did not load within ${timeoutMs} ms`
      cancelTimer = this.#clock.setTimer(timeoutMs, () => fail(stream, "timeout", message))
    }

    const { promise, reject, resolve } = Promise.withResolvers<Refusal | undefined>()
    stream.onEnd = (trailer) => {
      const { isSerial, sizeMb: reportedMb } = Requests.decodeLoaded(trailer)
      this.isSerial = isSerial
      this.initMs = this.#clock.now() - began
      this.codeMb = Math.min(memoryMb, reportedMb || this.codeMb)
      resolve(undefined)
    }
    stream.onError = (code, message) => {
      const refusal = refusalOf(code, message)
      if (refusal !== undefined) resolve(refusal)
      else reject(errorOf(code, message, this.#reason))
    }

    stream.end()
    return promise.finally(() => cancelTimer?.())
  }

  call(head: Executor.CallHead): Mux.MuxStream {
    if (this.#reason !== undefined) return failedStream(this.#reason.kind, this.#reason.message)

    const link = this.#link
    const stream = link.worker.mux.open(this.#prefix + CallText.encode(head), head.hasBody === false)
    if (stream === undefined) {
      return failedStream("capacity", "the group has too many calls in flight, or the request headers are too large")
    }

    // If the process stalls, a read can be retried elsewhere at once, but a write only if it has not started.
    stream.assign?.(GroupControl.isRepeatable(head.method) ? this.#reads : this.#writes)

    link.sent++
    this.#position = link.sent
    this.calls++
    // A load report wakes only the members in this set, since a process can have hundreds of idle ones.
    if (this.inflight > 1) link.backlogged.add(this)
    return stream
  }

  async ping(timeoutMs?: number): Promise<boolean> {
    if (this.isUnloading) return false

    const timeouts = timeoutMs === undefined ? [] : [Clock.sleep(this.#clock, timeoutMs, { ref: false })]
    return await Promise.race([this.#link.ping(), ...timeouts]) ?? false
  }

  async isIdle(withinMs: number): Promise<boolean> {
    return this.inflight === 0 && await this.#link.worker.confirm({ _tag: "IsIdle", member: this.member }, withinMs)
  }

  countTasks(withinMs: number): Promise<Executor.Tasks | undefined> {
    return this.#link.worker.countTasks(withinMs, this.member)
  }

  async isDormant(withinMs: number): Promise<boolean> {
    return this.inflight === 0 && await this.#link.worker.confirm({ _tag: "IsDormant", member: this.member }, withinMs)
  }

  stop(message: string): Promise<void> {
    return this.kill({ kind: "stopped", message })
  }

  /** Fails the member's calls and unloads it. */
  kill(reason: Executor.ExitReason, graceMs = this.#options.graceMs): Promise<void> {
    const { kind, message } = this.close(reason)
    if (this.#loading !== undefined) fail(this.#loading, kind, message)
    for (const stream of this.#listStreams(this.#reads, this.#writes)) fail(stream, kind, message)

    if (!this.#isUnloading) this.#unloading.resolve(this.#options.unload(this, graceMs))
    this.#isUnloading = true
    return this.unloaded
  }

  /** Stops accepting calls. Returns the first reason that was given. */
  close(reason: Executor.ExitReason): Executor.ExitReason {
    this.#reason ??= reason
    this.#exit(this.#reason)
    return this.#reason
  }

  /** Unloads the member once its calls and background work have finished, or after `withinMs`. */
  async retire(reason: Executor.ExitReason, withinMs = Infinity): Promise<void> {
    if (this.isClosed) return
    this.close(reason)

    let deadline = this.#clock.now() + withinMs
    const mayWait = (): boolean => !this.isUnloading && this.#clock.now() < deadline
    while (this.inflight > 0 && mayWait()) await Clock.sleep(this.#clock, drainPollMs)

    deadline = Math.min(deadline, this.#clock.now() + backgroundMs)
    while (mayWait() && await this.#hasBackgroundWork()) await Clock.sleep(this.#clock, idleWithinMs)

    await this.kill(reason)
  }

  /** Unlike in `isIdle`, silence counts as having no work, so that a stalled process cannot delay an unload. */
  async #hasBackgroundWork(): Promise<boolean> {
    return await this.#link.worker.ask({ _tag: "IsIdle", member: this.member }, idleWithinMs) === Requests.no
  }

  /** Hands back the calls after the stream `started`, which the process will never start. */
  handBackUnread(started: number, scope: "all" | "writes"): void {
    const owners = scope === "all" ? [this.#writes, this.#reads] : [this.#writes]
    for (const stream of this.#listStreams(...owners)) {
      if (!GroupControl.isStarted(stream.id, started)) fail(stream, Executor.unread, lostProcess)
    }
  }

  /** Gives up on the member's load, and on those of its calls that `scope` names, so that they can be retried. */
  displace(scope: "load" | "reads" | "all"): void {
    if (this.#loading !== undefined) fail(this.#loading, Executor.displaced, lostProcess)

    const owners = { load: [], reads: [this.#reads], all: [this.#reads, this.#writes] }[scope]
    for (const stream of this.#listStreams(...owners)) fail(stream, Executor.displaced, lostProcess)
  }

  #listStreams(...owners: ReadonlyArray<Mux.StreamOwner>): ReadonlyArray<Mux.MuxStream> {
    return owners.flatMap((owner) => this.#link.worker.mux.listStreams(owner))
  }
}
