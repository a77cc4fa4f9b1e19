/** Starts and stops function instances, which run as worker threads in executor hosts or as processes under the
 * supervisor. Both runtimes share the node's limits on memory, instances and concurrent starts.
 *
 * Spare workers boot in advance, so starting an instance only requires importing its bundle. A function version
 * suspected of crashing its host gets a dedicated host. Invariants: F1, F2, M5 (the numbers of instances, pending
 * starts, spares, hosts and suspected versions are bounded). */
import * as Os from "node:os"
import process from "node:process"
import * as Clock from "../../../library/os/Clock.ts"
import * as Memory from "../../../library/os/Memory.ts"
import * as Launch from "../../../platform/functions/Launch.ts"
import * as Lifecycle from "../../../platform/functions/Lifecycle.ts"
import type * as Executor from "../../../platform/functions/protocol/Executor.ts"
import * as Control from "../channel/Control.ts"
import type { Sandboxes } from "../sandbox/Sandboxes.ts"
import * as ExecutorHost from "./ExecutorHost.ts"
import { ExecutorInstance } from "./ExecutorInstance.ts"
import * as HealthCheck from "./HealthCheck.ts"
import * as HostEnvironment from "./HostEnvironment.ts"
import { InstanceLimit, type System } from "./InstanceLimit.ts"
import * as Launcher from "./Launcher.ts"
import { MemoryBudget, type Resident } from "./MemoryBudget.ts"
import * as NodeCheck from "./NodeCheck.ts"
import { SocketDirectory } from "./SocketDirectory.ts"
import { addSyntaxLocation, isReason, sandboxFailure, startError } from "./StartFailure.ts"

export interface Options {
  /** The number of prewarmed workers. Default: 1, or 2 while instances are starting in quick succession, but none if
   * no handler is deployed or memory is short. */
  readonly spares?: number | undefined
  /** The heap limit of spare workers, in MiB. A function that needs more memory cannot use a spare, and must wait for a
   * new worker to boot. Default: 128. */
  readonly spareMemoryMb?: number
  /** The limits on descriptors and tasks, which bound the number of instances. Default: those of this process. */
  readonly system?: System
  /** How many instances may start at the same time. The others wait in a queue. Default: 4. */
  readonly concurrentStarts?: number
  /** The time limit for loading a bundle. Default: 10,000. */
  readonly initTimeoutMs?: number
  /** How long an app in the process runtime may take to start listening. Default: 14,000. */
  readonly listenMs?: number
  /** How long an app in the process runtime may take to exit after SIGTERM. Default: 5,000. */
  readonly graceMs?: number
  /** Times health checks, backoff and the supply of spare workers. Processes always run on the system's clock. */
  readonly clock?: Clock.Clock
  /** Default: the machine's memory and the limits of the node's cgroups. */
  readonly readMemory?: () => Memory.Reading
  /** The nice value of function threads, from 0 to 19. Default: 10. */
  readonly nice?: number
  /** The parent of the socket directory, which must have a short path. Default: the system's temporary directory. */
  readonly folder?: string
  /** Runs every instance and task in a sandbox of its own. */
  readonly sandboxes?: Sandboxes | undefined
  readonly onLog?: (log: Executor.Log) => void
}

/** The queue of starts holds this many, or as many as the node can run. */
const MinQueue = 256
const MaxSuspects = 256
/** An instance that takes longer than this to start is probably waiting for I/O, so it stops counting toward
 * `concurrentStarts`. */
const SlotTimeoutMs = 1000
/** How long a version that may have crashed its host is run in a dedicated host. */
const QuarantineMs = 5 * 60_000
/** The extra spare worker is stopped once no instance has started for this long. */
const RestMs = 5000
/** Spare workers are kept only while this much memory is free. */
const RoomForSparesMb = 64
const MaxBackoffMs = 5000
/** This many consecutive failures to boot a worker indicate a problem with the machine rather than with one
 * function. */
const MaxFailures = 5
/** The delay before a used spare worker is replaced. Replacing it immediately would slow down the new instance's
 * first calls. */
const RefillMs = 50
/** After a scale-up, spare workers are replaced after a random delay of one to two times this value. Booting them
 * sooner would take CPU time from the instances that are working through the backlog. */
const ScaleUpRefillMs = 2000

interface Settings {
  readonly spares: number | undefined
  readonly spareMemoryMb: number
  readonly concurrentStarts: number
  readonly initTimeoutMs: number
  readonly listenMs: number
  readonly graceMs: number
  readonly nice: number
  readonly onLog: (log: Executor.Log) => void
}

type Track = (worker: Resident) => void

export const make = (options: Options = {}): ExecutorPool => new ExecutorPool(options)

export class ExecutorPool implements Executor.Executor {
  readonly memory: MemoryBudget
  readonly #settings: Settings
  readonly #clock: Clock.Clock
  readonly #limit: InstanceLimit
  readonly #folder: SocketDirectory
  readonly #sandboxes: Sandboxes | undefined
  readonly #instances = new Map<ExecutorHost.ExecutorWorker, ExecutorInstance>()
  readonly #hosts = new Set<ExecutorHost.ExecutorHost>()
  readonly #suspects = new Map<string, number>()
  readonly #waiting: Array<() => void> = []
  readonly #workerWaiters: Array<{
    readonly resolve: (worker: ExecutorHost.ExecutorWorker) => void
    readonly reject: (reason: Executor.ExitReason) => void
  }> = []
  readonly #readyWaiters: Array<() => void> = []
  /** Hosts for functions whose environment variables affect the whole process, such as `NODE_OPTIONS`. The key is the
   * JSON encoding of those variables. */
  readonly #hostsByEnv = new Map<string, ExecutorHost.ExecutorHost>()
  #shared: ExecutorHost.ExecutorHost | undefined
  #supervisor: ExecutorHost.ExecutorHost | undefined
  #spares: Array<ExecutorHost.ExecutorWorker> = []
  #booting = 0
  #running = 0
  #acquiring = 0
  #failures = 0
  #hasBooted = false
  #isBurst = false
  #expectsHandlers = true
  /** Set until no instance has started for `RestMs`. */
  #cancelBurst: Clock.Cancel | undefined
  /** Set while the replacement of spare workers is postponed. */
  #cancelPostponed: Clock.Cancel | undefined
  #cancelRefill: Clock.Cancel | undefined
  #closed = false

  constructor(options: Options) {
    this.#settings = {
      spares: options.spares,
      spareMemoryMb: options.spareMemoryMb ?? 128,
      concurrentStarts: options.concurrentStarts ?? 4,
      initTimeoutMs: options.initTimeoutMs ?? Lifecycle.defaults.worker.startupMs,
      listenMs: options.listenMs ?? Lifecycle.defaults.process.startupMs,
      graceMs: options.graceMs ?? Lifecycle.defaults.process.graceMs,
      nice: options.nice ?? 10,
      onLog: options.onLog ?? (() => {})
    }
    this.#clock = options.clock ?? Clock.system
    this.memory = new MemoryBudget(this.#clock, options.readMemory ?? Memory.makeReader(), Memory.countKills)
    this.#limit = new InstanceLimit(this.#clock, options.sandboxes !== undefined, options.system)
    this.#sandboxes = options.sandboxes
    this.#folder = new SocketDirectory(options.folder)
    this.#refill()
  }

  get spares(): number {
    return this.#spares.length
  }

  get #wanted(): number {
    // Only booting a worker shows that the executor works, or works again.
    const isUseful = !this.#hasBooted || this.#failures > 0 ||
      (this.#expectsHandlers && this.memory.freeMb >= RoomForSparesMb)
    return this.#settings.spares ?? (isUseful ? (this.#isBurst ? 2 : 1) : 0)
  }

  expectHandlers(isExpected: boolean): void {
    if (isExpected === this.#expectsHandlers) return
    this.#expectsHandlers = isExpected
    this.#refillLater(0)
  }

  get isAble(): boolean {
    // If spares are disabled, no worker boots until a call arrives. Assume that the executor works, because waiting for
    // a successful boot would keep the node from ever becoming ready.
    return this.#settings.spares === 0 || (this.#hasBooted && this.#failures < MaxFailures)
  }

  /** Resolves once all spares have booted or the pool has closed. */
  get ready(): Promise<void> {
    if (this.#closed || this.#spares.length >= this.#wanted) return Promise.resolve()
    return new Promise((resolve) => this.#readyWaiters.push(resolve))
  }

  get instances(): number {
    return this.#instances.size + this.#acquiring
  }

  get limit(): Executor.InstanceLimit {
    return this.#limit.get(this.#instances.size)
  }

  get isFull(): boolean {
    return this.instances >= this.limit.max
  }

  /** The hosts' process IDs, for tests and benchmarks. */
  get pids(): ReadonlyArray<number> {
    return [...this.#hosts].flatMap(({ pid }) => pid === undefined ? [] : [pid])
  }

  start(spec: Executor.StartSpec): Promise<Executor.Instance> {
    const began = performance.now()
    return this.memory.admit(spec, (track) => this.#startInTurn(spec, began, track))
      .finally(() => this.#refillLater(RefillMs))
  }

  async #startInTurn(spec: Executor.StartSpec, began: number, track: Track): Promise<Executor.Instance> {
    await this.#admit()
    if (!isApp(spec)) this.#noteStart(spec)
    let isCounted = true
    const releaseSlot = (): void => {
      if (!isCounted) return
      isCounted = false
      this.#running--
      this.#waiting.shift()?.()
    }
    const cancelTimer = this.#clock.setTimer(SlotTimeoutMs, releaseSlot)
    try {
      return await this.#start(spec, began, track)
    } finally {
      cancelTimer()
      releaseSlot()
    }
  }

  async run(spec: Executor.TaskSpec): Promise<Executor.Task> {
    const { run } = await import("../tasks/Task.ts")
    return run(spec, { ...this.#settings, ...this.#timesOf(spec), memory: this.memory, supervisor: this.#supervise() })
  }

  async close(): Promise<void> {
    this.#closed = true
    this.#cancelRefill?.()
    this.#cancelBurst?.()
    this.#cancelPostponed?.()
    for (const next of this.#waiting.splice(0)) next()
    for (const next of this.#readyWaiters.splice(0)) next()
    for (const { reject } of this.#workerWaiters.splice(0)) reject({ kind: "stopped", message: "the executor closed" })
    await Promise.all([...this.#hosts].map((host) => host.close({ kind: "stopped", message: "the executor closed" })))
    this.#folder.remove()
  }

  #noteStart({ isScaleUp }: Executor.StartSpec): void {
    if (isScaleUp === true) {
      this.#cancelPostponed ??= this.#clock.setTimer(ScaleUpRefillMs * (1 + Math.random()), () => {
        this.#cancelPostponed = undefined
        this.#refillLater(0)
      })
      return
    }
    this.#cancelPostponed?.()
    this.#cancelPostponed = undefined
    this.#isBurst = this.#cancelBurst !== undefined
    this.#cancelBurst?.()
    this.#cancelBurst = this.#clock.setTimer(RestMs, () => {
      this.#cancelBurst = undefined
      this.#isBurst = false
      this.#trim()
    })
  }

  #trim(): void {
    for (const spare of this.#spares.splice(this.#wanted)) {
      spare.kill({ kind: "stopped", message: "the spare worker is no longer needed" })
    }
  }

  async #admit(): Promise<void> {
    if (this.#running >= this.#settings.concurrentStarts) {
      if (this.#waiting.length >= Math.max(MinQueue, this.limit.max)) {
        throw startError("capacity", "too many instances are waiting to start")
      }
      await new Promise<void>((resolve) => this.#waiting.push(resolve))
    }
    if (this.isFull) this.#limit.recheck(this.#instances.size)
    if (this.#closed || this.isFull) {
      this.#waiting.shift()?.()
      if (this.#closed) throw startError("closed", "the function executor has shut down")
      throw startError("capacity", `the node has reached its limit of ${this.limit.max} instances: ${this.limit.cause}`)
    }
    this.#running++
    this.#acquiring++
  }

  async #start(spec: Executor.StartSpec, began: number, track: Track): Promise<Executor.Instance> {
    const warnings = new Set<string>()
    const { start, worker } = await this.#worker(spec, warnings).finally(() => this.#acquiring--)
    track(worker)
    const instance = new ExecutorInstance({ worker, spec: provide(worker, spec), start })
    this.#instances.set(worker, instance)
    void worker.exited.then(() => {
      this.#instances.delete(worker)
      if (this.memory.freeMb < RoomForSparesMb) this.#refillLater(RefillMs)
    })
    for (const text of warnings) {
      this.#log(worker, { level: "warn", text, at: Date.now(), callId: undefined, dropped: 0 })
    }
    const { graceMs, startupMs } = this.#timesOf(spec)
    worker.graceMs = graceMs
    worker.maxMemoryMb = 2 * spec.limits.memoryMb + 256
    worker.host.assign(worker.id, spec.limits.memoryMb)
    const cancel = (): void => void instance.stop("the instance's startup was canceled")
    spec.signal?.addEventListener("abort", cancel)
    if (spec.signal?.aborted === true) cancel()
    try {
      const { initTimeoutMs, nice } = this.#settings
      const { health, startupMs: configured } = spec.options ?? {}
      const deadline = this.#clock.now() + startupMs
      // An app reports its own startup timeout with a more helpful message, so let that timeout fire first. This one is
      // a fallback for apps whose event loop is blocked.
      const timeoutMs = Math.max(configured ?? initTimeoutMs, isApp(spec) ? startupMs + 1500 : 0)
      await instance.init({ began, nice, timeoutMs })
      if (health !== undefined) {
        const target = { clock: this.#clock, instance, path: health, hosts: HealthCheck.hostsOf(spec.domains) }
        await HealthCheck.admit(target, deadline - this.#clock.now())
        HealthCheck.watch(target, (message) => worker.retire({ kind: "crashed", message }))
      }
    } catch (error) {
      if (this.#closed) throw startError("closed", "the function executor has shut down")
      const stopped = instance.stop("the instance failed to start")
      await Promise.race([stopped, Clock.sleep(this.#clock, Lifecycle.failedStopMs, { ref: false })])
      throw isApp(spec) ? error : await addSyntaxLocation(error, spec)
    } finally {
      spec.signal?.removeEventListener("abort", cancel)
    }
    return instance
  }

  #timesOf(spec: Executor.StartSpec): { readonly startupMs: number; readonly graceMs: number } {
    const { graceMs, initTimeoutMs, listenMs } = this.#settings
    const usual = isApp(spec)
      ? { startupMs: listenMs, graceMs }
      : { ...Lifecycle.defaults.worker, startupMs: initTimeoutMs }
    return { startupMs: spec.options?.startupMs ?? usual.startupMs, graceMs: spec.options?.graceMs ?? usual.graceMs }
  }

  async #worker(
    spec: Executor.StartSpec,
    warnings: Set<string>
  ): Promise<{ readonly worker: ExecutorHost.ExecutorWorker; readonly start: "prewarmed" | "cold" }> {
    const { memoryMb } = spec.limits
    const sandboxes = this.#sandboxes
    const locate = (path: string) => sandboxes === undefined ? path : sandboxes.locate(spec.name, path)
    const env = HostEnvironment.resolve(spec.env, (text) => warnings.add(text), locate)
    try {
      if (isApp(spec)) return { worker: await this.#spawnApp(spec, env), start: "cold" }
      if (sandboxes === undefined ? this.#isSuspect(spec.version) : !this.#fitsSpare(spec, env)) {
        return { worker: await this.#spawnAlone(memoryMb, { env, spec }), start: "cold" }
      }
      if (env !== undefined) return { worker: await spawnDedicated(this.#hostWith(env), memoryMb), start: "cold" }
      if (memoryMb > this.#settings.spareMemoryMb) {
        return { worker: await this.#spawn(memoryMb), start: "cold" }
      }
      const spare = this.#spares.shift()
      if (spare !== undefined) return { worker: spare, start: "prewarmed" }
      const { promise, reject, resolve } = Promise.withResolvers<ExecutorHost.ExecutorWorker>()
      this.#workerWaiters.push({ reject, resolve })
      // Back off after a failure, to avoid restarting a broken host in a tight loop.
      if (this.#failures === 0) this.#refill()
      else this.#retryLater()
      return { worker: await promise, start: "cold" }
    } catch (reason) {
      if (!isReason(reason)) throw reason
      const cause = env === undefined || this.#closed
        ? undefined
        : await (sandboxes?.checkEnvironment(spec.name, env).catch(() => undefined) ?? NodeCheck.environment(env))
      if (cause !== undefined && env?.["NODE_OPTIONS"] !== undefined) {
        warnings.add(`NODE_OPTIONS is ignored: ${cause}`)
        return this.#worker({ ...spec, env: { ...spec.env, NODE_OPTIONS: "" } }, warnings)
      }
      const kind = reason.lacksRoom === true ? "capacity" : isApp(spec) ? reason.kind : "host-crash"
      throw startError(this.#closed ? "closed" : kind, cause ?? reason.message)
    }
  }

  #fitsSpare(spec: Executor.StartSpec, env: Launcher.Environment | undefined): boolean {
    return env === undefined && spec.limits.memoryMb <= this.#settings.spareMemoryMb &&
      this.#sandboxes?.fitsSpare(spec) === true
  }

  /** Spawns a worker in a new host, which is sandboxed if the node isolates functions. A spare has no `spec`. */
  async #spawnAlone(
    memoryMb: number,
    { env, nice, spec }: {
      readonly env?: Launcher.Environment | undefined
      readonly spec?: Executor.StartSpec
      readonly nice?: number | undefined
    }
  ): Promise<ExecutorHost.ExecutorWorker> {
    if (this.#closed) throw startError("closed", "the function executor has shut down")
    let launcher: Launcher.Launcher | undefined
    try {
      launcher = this.#sandboxes?.handler(this.#folder, memoryMb, spec)
      return spawnDedicated(this.#host(env, "worker", launcher), memoryMb, nice)
    } catch (error) {
      await launcher?.close?.()
      throw sandboxFailure(error)
    }
  }

  /** Returns the supervisor, and starts it if necessary. */
  #supervise(): ExecutorHost.ExecutorHost {
    if (this.#closed) throw startError("closed", "the function executor has shut down")
    if (this.#supervisor?.alive !== true) {
      const PATH = process.env["PATH"] ?? "/usr/local/bin:/usr/bin:/bin"
      this.#supervisor = this.#host({ PATH, TMPDIR: Os.tmpdir() }, "process", this.#sandboxes?.supervisor(this.#folder))
    }
    return this.#supervisor
  }

  #spawnApp(spec: Executor.StartSpec, env: Control.AppSpec["env"] = {}): Promise<ExecutorHost.ExecutorWorker> {
    const { graceMs, startupMs: listenMs } = this.#timesOf(spec)
    const app = { ...Control.originOf(spec), env, variables: spec.env, listenMs, graceMs }
    return this.#supervise().spawnWorker(spec.limits.memoryMb, this.#settings.nice, app)
  }

  #hostWith(env: Readonly<Record<string, string>>): ExecutorHost.ExecutorHost {
    const key = JSON.stringify(env)
    const known = this.#hostsByEnv.get(key)
    if (known?.alive === true) return known
    const host = this.#host(env)
    this.#hostsByEnv.set(key, host)
    void host.exited.then(() => {
      if (this.#hostsByEnv.get(key) === host) this.#hostsByEnv.delete(key)
    })
    return host
  }

  #sharedHost(): ExecutorHost.ExecutorHost {
    if (this.#shared === undefined || !this.#shared.alive || this.#shared.isFull) this.#shared = this.#host()
    return this.#shared
  }

  /** Spawns a worker in the shared host. If the shared host is full, starts a new host first. */
  async #spawn(memoryMb: number, nice?: number): Promise<ExecutorHost.ExecutorWorker> {
    if (this.#sandboxes !== undefined) return this.#spawnAlone(memoryMb, { nice })
    const host = this.#sharedHost()
    try {
      const worker = await host.spawnWorker(memoryMb, nice)
      void worker.exited.then(() => {
        if (host.size === 0 && (host.isFull || (this.#wanted === 0 && this.#settings.spares === undefined))) {
          host.kill({ kind: "stopped", message: "the host process has no remaining instances" })
        }
      })
      return worker
    } catch (reason) {
      // If even an empty host has no room, another host will not help.
      if (!host.isFull || host.size === 0) throw reason
      return this.#spawn(memoryMb, nice)
    }
  }

  #host(
    env?: Readonly<Record<string, string>>,
    runtime: ExecutorHost.Options["runtime"] = "worker",
    launcher = Launcher.plain(this.#folder)
  ): ExecutorHost.ExecutorHost {
    const host: ExecutorHost.ExecutorHost = new ExecutorHost.ExecutorHost({
      runtime,
      launcher,
      env: env ?? {},
      onLine: (worker, line) => this.#log(worker, line),
      onExit: (reason) => this.#hostEnded(host, reason),
      hasKernelKilled: () => this.memory.hasKernelKilled()
    })
    this.#hosts.add(host)
    void host.exited.then(() => this.#hosts.delete(host))
    return host
  }

  #hostEnded(host: ExecutorHost.ExecutorHost, reason: Executor.ExitReason): void {
    const before = this.#spares.length
    this.#spares = this.#spares.filter((spare) => spare.host !== host)
    if ((host === this.#shared && reason.kind !== "stopped") || this.#spares.length < before) this.#retryLater()
    if (reason.kind !== "host-crash") return
    const affected = [...this.#instances].filter(([worker]) => worker.host === host).map(([, instance]) => instance)
    const culprit = host.culprit === undefined ? undefined : this.#instances.get(host.culprit)
    const busy = affected.filter(({ inflight }) => inflight > 0)
    const suspects = culprit !== undefined ? [culprit] : busy.length > 0 ? busy : affected
    for (const { version } of suspects) this.#suspect(version)
  }

  #suspect(version: string): void {
    this.#suspects.delete(version)
    this.#suspects.set(version, this.#clock.now())
    for (const oldest of this.#suspects.keys()) {
      if (this.#suspects.size <= MaxSuspects) break
      this.#suspects.delete(oldest)
    }
  }

  #isSuspect(version: string): boolean {
    const since = this.#suspects.get(version)
    if (since === undefined) return false
    if (this.#clock.now() - since < QuarantineMs) return true
    this.#suspects.delete(version)
    return false
  }

  /** Boots enough workers to serve the waiting instances and replenish the spares. */
  #refill(): void {
    const wanted = (): number => (this.#cancelPostponed === undefined ? this.#wanted : 0) + this.#workerWaiters.length
    while (!this.#closed && this.#spares.length + this.#booting < wanted()) {
      // Boot at full CPU priority only if a cold start is waiting for this worker, or if no worker has booted yet.
      const isAwaited = !this.#hasBooted ||
        (this.#booting < this.#workerWaiters.length && this.#cancelPostponed === undefined)
      const nice = isAwaited ? 0 : this.#settings.nice
      this.#booting++
      this.#spawn(this.#settings.spareMemoryMb, nice).then(
        (worker) => this.#booted(worker),
        (reason) => {
          this.#booting--
          // A resource shortage may be temporary, so retry before failing a start.
          if (reason.lacksRoom !== true || this.#failures >= MaxFailures) this.#workerWaiters.shift()?.reject(reason)
          this.#retryLater()
        }
      )
    }
  }

  #booted(worker: ExecutorHost.ExecutorWorker): void {
    this.#booting--
    this.#failures = 0
    this.#hasBooted = true
    const taker = this.#workerWaiters.shift()
    if (taker !== undefined) return taker.resolve(worker)
    this.#spares.push(worker)
    this.#trim() // the burst may have ended while the worker was booting
    if (this.#spares.length >= this.#wanted) { for (const next of this.#readyWaiters.splice(0)) next() }
    void worker.exited.then(() => {
      if (!this.#spares.includes(worker)) return
      this.#spares = this.#spares.filter((spare) => spare !== worker)
      this.#retryLater()
    })
  }

  /** Schedules a refill after a failure. The first retry is immediate, and later retries back off exponentially. */
  #retryLater(): void {
    if (this.#cancelRefill !== undefined) return
    this.#refillLater(this.#failures === 0 ? 0 : Math.min(MaxBackoffMs, 50 * 2 ** this.#failures))
    this.#failures++
  }

  #refillLater(wait: number): void {
    if (this.#closed || this.#cancelRefill !== undefined) return
    this.#cancelRefill = this.#clock.setTimer(wait, () => {
      this.#cancelRefill = undefined
      if (this.memory.freeMb < RoomForSparesMb) this.memory.measure()
      this.#trim()
      this.#refill()
    })
  }

  #log(worker: ExecutorHost.ExecutorWorker, line: Control.Line): void {
    const instance = this.#instances.get(worker)
    if (instance === undefined) return
    const { id, name, version } = instance
    const log = { ...line, instance: id, name, version }
    instance.log(log)
    this.#settings.onLog(log)
  }
}

const isApp = ({ bundlePath }: Executor.StartSpec): boolean => Launch.isLaunchFile(bundlePath)

/** Returns the spec with the path at which the worker's host finds the bundle. */
const provide = (worker: ExecutorHost.ExecutorWorker, spec: Executor.StartSpec): Executor.StartSpec => {
  try {
    return { ...spec, bundlePath: worker.host.launcher.provide?.(spec.bundlePath) ?? spec.bundlePath }
  } catch (error) {
    const reason = sandboxFailure(error)
    worker.kill(reason)
    // As with any bundle that cannot be read, the gateway then restores the files.
    throw startError("import-failed", reason.message)
  }
}

/** Spawns a worker in a dedicated host, and stops the host when its last worker exits. */
const spawnDedicated = async (
  host: ExecutorHost.ExecutorHost,
  memoryMb: number,
  nice?: number
): Promise<ExecutorHost.ExecutorWorker> => {
  const end = (): void => {
    if (host.size === 0) host.kill({ kind: "stopped", message: "the host process has no remaining instances" })
  }
  try {
    const worker = await host.spawnWorker(memoryMb, nice)
    void worker.exited.then(end)
    return worker
  } catch (reason) {
    end()
    throw reason
  }
}
