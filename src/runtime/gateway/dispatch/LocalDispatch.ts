/** Runs calls on local instances. It also fetches bundles on behalf of each `InstancePool`. */
import type { ControlLink } from "../../../contract/LinkApi.ts"
import * as Executor from "../../../contract/protocol/Executor.ts"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as JobHeaders from "../../../contract/protocol/JobHeaders.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import type * as Volume from "../../../contract/protocol/Volume.ts"
import { LogThrottle } from "../../../library/actor/LogThrottle.ts"
import type * as Clock from "../../../os/Clock.ts"
import * as DevMode from "../../../os/DevMode.ts"
import { young } from "../../../os/v8/Closures.ts"
import * as Hop from "../forward/Hop.ts"
import * as ServerProbe from "../http/ServerProbe.ts"
import type { Eviction } from "../instances/Eviction.ts"
import * as GroupLog from "../instances/GroupLog.ts"
import type { Owner } from "../instances/InstancePool.ts"
import type { Crash } from "../instances/InstanceSet.ts"
import { LeaseRenewal } from "../instances/LeaseRenewal.ts"
import type { Slot } from "../instances/Slot.ts"
import { VolumeGate } from "../instances/VolumeGate.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import type { Tracing } from "../metrics/Telemetry.ts"
import { type Options as SecretOptions, SecretInjector } from "../secrets/SecretInjector.ts"
import type { Call } from "./Call.ts"
import * as CallError from "./CallError.ts"
import type { CallLifecycle } from "./CallLifecycle.ts"
import * as DispatchState from "./DispatchState.ts"
import * as SessionTag from "./SessionTag.ts"
import { WorkRecorder } from "./WorkRecorder.ts"

export interface Options extends Clock.Clock, Pick<SecretOptions, "kv" | "masks" | "unsealer" | "values"> {
  readonly self: string
  readonly executor: Executor.Executor
  readonly link: ControlLink
  readonly metrics: GatewayMetrics
  readonly log: Owner<Call>["log"]
  readonly bundleMs: number
  readonly catchUpMs: number
  readonly tracing?: Tracing | undefined
}

/** How long to wait after a stream error for the instance's exit reason. */
const exitReasonMs = 200
/** Roughly how many calls the moving average of a pool's queue time covers. */
const queueMeanCalls = 16

const devFailure = "the function failed; its stack trace is in the terminal that runs `shoal dev`"

export class LocalDispatch implements Owner<Call> {
  readonly executor: Executor.Executor
  readonly now: () => number
  readonly setTimer: Options["setTimer"]
  readonly log: Options["log"]
  env: Readonly<Record<string, string>> = {}
  /** The commands that are running. A release command runs before the catalog has its version. */
  readonly tasks = new Set<{ readonly manifest: Link.Version }>()
  copyUrl: Owner<Call>["copyUrl"] = () => Promise.reject(new Error("the gateway is not listening yet"))
  readonly secrets: SecretInjector
  readonly routes: Owner<Call>["routes"]
  readonly stopped: ReadonlyMap<string, string>
  /** When each function's queue was last cleared. */
  readonly clearedQueues: ReadonlyMap<string, number>
  readonly running = new Map<Executor.Instance, Link.Version>()
  readonly exiting = new Map<Slot, string>()
  readonly volumes: VolumeGate
  readonly eviction: Eviction
  readonly leases: LeaseRenewal
  readonly work: WorkRecorder
  catchUpUntil = 0
  readonly #options: Options
  readonly #lifecycle: CallLifecycle
  readonly #logThrottle = new LogThrottle()
  #wasAble = false

  constructor(options: Options, lifecycle: CallLifecycle, eviction: Eviction) {
    this.#options = options
    this.#lifecycle = lifecycle
    this.executor = options.executor
    this.eviction = eviction
    this.leases = new LeaseRenewal(options, options.link)
    this.now = options.now
    this.setTimer = options.setTimer
    this.log = options.log

    this.secrets = new SecretInjector({
      ...options,
      clock: options,
      onChange: (change, isUser) => lifecycle.moves.rotations.onChange(change, isUser)
    })
    this.work = new WorkRecorder({
      sampler: options.metrics.sampler,
      now: options.now,
      maskOutput: ({ name }, text) => options.masks?.text(name, text) ?? text,
      maskRequest: ({ version }, text) => {
        const manifest = lifecycle.functions.versions.get(version) ?? lifecycle.pools.get(version)?.manifest
        return manifest === undefined ? "unknown" : this.secrets.mask(manifest, text)
      }
    })
    this.executor.onWork = (version, report) => this.work.onReport(version, report)

    this.routes = options.values.view("domain")
    this.stopped = options.values.view("stopped")
    this.clearedQueues = options.values.view("queue")
    this.volumes = new VolumeGate(options, lifecycle)
    options.values.subscribe<Volume.Location>("volume", (name, location) => this.volumes.update(name, location))

    this.executor.groupListener = GroupLog.make(options.log)
    const { memory } = this.executor
    if (memory === undefined) return
    memory.listener = { evict: () => eviction.relieve(), report: (event) => this.link.notify("shortage", event) }
  }

  get isExecutorDown(): boolean {
    this.#wasAble ||= this.executor.isAble
    return this.#wasAble && !this.executor.isAble
  }

  get isDraining(): boolean {
    return this.#lifecycle.draining
  }

  get hasLeft(): boolean {
    return this.#lifecycle.hasLeft
  }

  isElsewhere(manifest: Link.Version): boolean {
    return this.#lifecycle.sticky.isElsewhere(manifest)
  }

  run(call: Call, slot: Slot): void {
    const now = this.now()
    // The ping goes first, so that a missing answer proves that the instance has not read the call.
    if (slot.isQuiet(now)) call.pool.ping(slot, now)

    slot.inflight++
    slot.calls++
    call.slot = slot
    call.isOnCanary = call.info.canaries?.isHere === true
    call.accept()
    call.startedAt = now

    const queueMs = Math.max(0, now - call.placedAt - call.initMs)
    call.pool.queueMs += (queueMs - call.pool.queueMs) / queueMeanCalls
    this.#options.tracing?.runs(call)

    const { base, callId, client, depth, headers, method, origin, url } = call.info
    const timeoutMs = Math.max(1, Math.ceil(call.deadline - now))
    const stream = ServerProbe.asksRuntime(call.info) ? ServerProbe.answerFor(slot) : slot.instance.call({
      callId,
      method,
      url,
      headers: call.session === undefined ? headers : SessionTag.strip(call.pool.manifest, headers),
      timeoutMs,
      depth,
      origin,
      base,
      client,
      hasBody: call.body !== undefined || call.info.upgrade === true
    })

    call.upstream = stream
    stream.onHead = young((raw, isHint) => isHint === true ? call.hint(raw) : this.#onHead(call, raw))
    stream.onData = young((chunk, release) => call.deliver(chunk, release))
    stream.onEnd = young((trailer) => this.#lifecycle.complete(call, trailer))
    stream.onError = young((code, message) => this.#onError(call, slot, { code, message }))
    call.sendBody(stream)
  }

  /** Retries the idempotent calls that a blocked instance has not read yet. Other calls wait until the instance
   * recovers or is killed. */
  stuck(slot: Slot): void {
    this.#lifecycle.calls.forEach((call) => {
      const { idempotent, losses } = call.dispatchState
      const isUnread = call.slot === slot && !call.replied && slot.ignored(call.startedAt)
      if (!isUnread) return
      // No other instance may run such a call.
      if (call.pool.isSingle || call.findSlot !== undefined) return
      // The instance may still read the call when it recovers, so the call must be safe to run twice.
      if (!idempotent || !call.replayable || losses >= DispatchState.maxLosses) return

      call.upstream?.cancel()
      this.#retry(call)
    })
  }

  #retry(call: Call): void {
    this.#options.metrics.retried++
    this.#options.tracing?.ran(call, "lost")
    const { replayable } = call
    this.#lifecycle.release(call)
    this.#lifecycle.step(call, { _tag: "InstanceLost", replayable })
  }

  #onHead(call: Call, raw: Uint8Array): void {
    if (call.done) return
    const now = this.now()
    if (call.slot !== undefined) call.pool.heard(call.slot, now)

    const execution = {
      start: call.start,
      node: this.#options.self,
      queue: Math.max(0, call.startedAt - call.placedAt - call.initMs),
      init: call.initMs,
      exec: now - call.startedAt,
      wait: call.startWaitMs,
      exception: this.#findException(call, raw)
    }
    call.execMs = execution.exec
    call.exception = execution.exception

    const isValid = call.localHead(this.#tagSession(call, raw), execution)
    if (isValid) return this.#lifecycle.replied(call, now)
    this.#lifecycle.fail(call, "bad-reply", { message: "the function returned an invalid status or invalid headers" })
  }

  /** Logs why this node could not start a call's function. The start's own line has no call ID, because many calls share it. */
  blameStart(call: Call): void {
    const { info: { callId }, pool: { manifest, startError: cause } } = call
    if (cause === undefined) return

    this.log("error", Executor.logged.failure, { function: manifest.name, version: manifest.version, callId, cause })
    call.exception = this.work.summarize(manifest, cause)
  }

  /** Reads the exception that a job's response reports. Only this node can mask it, because the node that owns the job
   * does not know which secrets the instance holds. */
  #findException({ info, pool }: Call, raw: Uint8Array): string | undefined {
    if (HeaderBlock.get(info.headers, JobHeaders.attempt) === undefined) return undefined

    const header = Hop.decodeReplyHead(raw)?.headers.find(([name]) => name === JobHeaders.exception)
    return header && this.work.summarize(pool.manifest, JobHeaders.decodeException(header[1]))
  }

  #tagSession({ info, pool, session, slot }: Call, raw: Uint8Array): Uint8Array {
    if (session === undefined || slot === undefined) return raw
    const head = Hop.decodeReplyHead(raw, info.upgrade)
    if (head === undefined) return raw

    const tag = { node: SessionTag.ofNode(this.#options.self), instance: slot.tag }
    const headers = SessionTag.add(pool.manifest, head.headers, { session, tag })
    return new TextEncoder().encode(JSON.stringify({ ...head, headers }))
  }

  #onError(call: Call, slot: Slot, error: { readonly code: string; readonly message: string }): void {
    if (call.done) return
    if (error.code === "handler-error") {
      const { name, version } = call.pool.manifest
      const { callId } = call.info
      this.log("error", Executor.logged.failure, { function: name, version, callId, cause: error.message })
      call.exception = this.work.onHandlerError(call, error.message)
      return this.#lifecycle.fail(call, "handler-error", DevMode.isOn ? { message: devFailure } : undefined)
    }
    if (error.code === "head-too-large") return this.#lifecycle.fail(call, "bad-reply")
    if (error.code === "capacity") return this.#lifecycle.fail(call, "no-capacity")
    this.#onInstanceLost(call, slot, error.code)
  }

  /** Retries a call whose instance has gone, if that is safe, and otherwise fails it with the best known reason. */
  #onInstanceLost(call: Call, slot: Slot, code: string): void {
    const { health } = slot
    const { idempotent } = call.dispatchState
    const isShared = slot.instance.isShared === true

    // A group says itself whether the call may have started.
    if (isShared && (code === Executor.unread || code === Executor.displaced)) {
      const mayRetry = !call.replied && (idempotent || code === Executor.unread)
      return mayRetry ? this.#retry(call) : this.#lifecycle.fail(call, "host-crash")
    }

    // A killed instance never runs a call that it had not read. A group's process lives on, and still might.
    const isRepeatable = idempotent || (slot.ignored(call.startedAt) && !isShared)
    if (health._tag === "Killed" && !call.replied && isRepeatable) return this.#retry(call)

    if (CallError.isReason(code)) return this.#lifecycle.fail(call, code)
    if (health._tag === "Ended") return this.#onExit(call, health.reason)

    // The stream can break before the exit is reported. The call may return to an earlier run meanwhile.
    const cancel = this.setTimer(exitReasonMs, () => {
      if (call.slot === slot) this.#lifecycle.fail(call, "crashed")
    })
    void slot.instance.exited.then((reason) => {
      cancel()
      if (call.slot === slot) this.#onExit(call, reason)
    })
  }

  #onExit(call: Call, reason: Executor.ExitReason): void {
    this.#lifecycle.fail(call, reason.kind === "stopped" ? "crashed" : reason.kind)
  }

  onStartFailed(call: Call, error: Executor.StartError): void {
    const message = this.stopped.get(call.pool.manifest.name)
    if (message !== undefined) return this.#lifecycle.fail(call, "unavailable", { message })

    if (error.reason === "no-volume") {
      const { manifest } = call.pool
      const belongsHere = !this.volumes.isDisplaced(manifest) && this.volumes.isHere(manifest.name)
      if (belongsHere) return this.#lifecycle.fail(call, "unavailable", { message: error.message })

      // The call is routed again, to wherever the volume is now.
      this.#lifecycle.release(call)
      return this.#lifecycle.step(call, DispatchState.begin(this.#lifecycle.draining))
    }

    // The fault is this node's and not the function's, so a peer may be able to start it.
    const isFull = error.reason === "capacity" || error.reason === "closed"
    if (isFull || this.isExecutorDown) {
      const { replayable } = call
      this.#lifecycle.release(call)
      return this.#lifecycle.step(call, { _tag: "NoRoom", replayable })
    }

    call.startFailure =
      `the function failed to start (${error.reason}); see the logs on ${this.#options.self} for details`
    this.#lifecycle.release(call)
    this.#lifecycle.step(call, { _tag: "StartFailed" })
  }

  onCrash({ name, version }: Link.Version, { hadStarted, message, reason }: Crash): void {
    const error = this.work.onError({ name, version }, "call", message)
    this.link.notify("crashed", { name, version, reason, hadStarted, error })
  }

  onColdStart({ name }: Link.Version): void {
    this.#options.metrics.instanceEvent(name, "coldStarts")
  }

  onOverload({ name }: Link.Version): void {
    if (!this.#logThrottle.due(`overload ${name}`, this.now())) return
    const remedy = "add a node, or raise --instances if the nodes have idle cores"
    this.log("warn", "function is overloaded; rejecting excess calls", { function: name, remedy })
  }

  onCapacityError({ message, missingMb }: Executor.StartError, isFirst: boolean): void {
    if (missingMb !== undefined && isFirst) return this.link.notify("shortage", { isKill: false, message })
    if (!this.#logThrottle.due("capacity", this.now())) return

    const { isFull, limit } = this.executor
    const remedyForLimit = isFull ? limit.remedy : "add a node"
    const remedy = missingMb === undefined ? remedyForLimit : "add memory or a node"
    this.log("warn", "node is at capacity; refusing new instances", { cause: message, remedy })
  }

  /** See `ScalingPolicy.catchUpMs`. */
  catchUp(): void {
    this.catchUpUntil = this.now() + this.#options.catchUpMs
  }

  async bundle(manifest: Link.Version, directory?: string): Promise<string> {
    const path = await this.link.ask("bundle", { digest: manifest.bundle, directory }, this.#options.bundleMs)
    if (typeof path === "string") return path

    if (path === undefined && this.#lifecycle.draining) {
      throw new Executor.StartError({ reason: "closed", message: "the node is shutting down" })
    }
    throw new TypeError(path?.error ?? "timed out fetching the function's code")
  }

  async repair(manifest: Link.Version): Promise<boolean> {
    return await this.link.ask("repair", manifest.bundle, this.#options.bundleMs) ?? false
  }

  get metrics(): GatewayMetrics {
    return this.#options.metrics
  }

  get link(): ControlLink {
    return this.#options.link
  }
}
