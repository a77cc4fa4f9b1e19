/** Starts and stops function instances, which run as worker threads in executor hosts or as processes under the
 * supervisor. Both runtimes share the node's limits on memory, instances and concurrent starts.
 *
 * A start waits for memory (`MemoryBudget`), then for a turn on the CPU (`StartQueue`), and then gets a worker from
 * `Spares` or `Hosts`. A member of a group starts in one of the processes of `Groups`.
 *
 * Invariants: F1 (every call ends exactly once), F2 (a function has only a bounded effect on its node and on other
 * functions), M5 (instances and waiting starts are bounded). */
import * as Os from "node:os"
import * as Launch from "../../../contract/Launch.ts"
import * as Lifecycle from "../../../contract/Lifecycle.ts"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Group from "../../../contract/protocol/Group.ts"
import * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import * as Clock from "../../../os/Clock.ts"
import type { CpuClock } from "../../../os/process/CpuClock.ts"
import * as IdleCores from "../../../os/process/IdleCores.ts"
import * as Memory from "../../../os/process/Memory.ts"
import * as Control from "../channel/Control.ts"
import type { Sandboxes } from "../sandbox/Sandboxes.ts"
import { CompileCache } from "./CompileCache.ts"
import * as CpuTimeout from "./CpuTimeout.ts"
import { CpuWatch } from "./CpuWatch.ts"
import type { ExecutorHost } from "./ExecutorHost.ts"
import { nextId } from "./ExecutorInstance.ts"
import type { ExecutorWorker } from "./ExecutorWorker.ts"
import type { Groups } from "./groups/Groups.ts"
import * as HealthCheck from "./HealthCheck.ts"
import * as HostEnvironment from "./HostEnvironment.ts"
import { Hosts } from "./Hosts.ts"
import { InstanceLimit, type System } from "./InstanceLimit.ts"
import * as InstanceLoader from "./InstanceLoader.ts"
import type * as Launcher from "./Launcher.ts"
import { MemoryBudget, type Resident } from "./MemoryBudget.ts"
import * as NodeCheck from "./NodeCheck.ts"
import { Quarantine } from "./Quarantine.ts"
import { Spares } from "./Spares.ts"
import {
  closedError,
  describeStarvation,
  explainFailure,
  isReason,
  sandboxFailure,
  startError
} from "./StartFailure.ts"
import { demandOf, type Slot, StartQueue } from "./StartQueue.ts"

export interface Options {
  /** The number of prewarmed workers. Default: 1, or 2 while instances are starting in quick succession, but none if
   * no handler is deployed or memory is short. */
  readonly spares?: number | undefined
  /** The heap limit of spare workers, in MiB. A function that needs more memory cannot use a spare, and must wait for a
   * new worker to boot. Default: 128. */
  readonly spareMemoryMb?: number
  /** The limits on descriptors and tasks, which bound the number of instances. Default: those of this process. */
  readonly system?: System
  /** How many starts may use the CPU at the same time. Default: the number of cores, but at least 2. */
  readonly concurrentStarts?: number
  /** The time limit for loading a bundle. Default: 10,000. */
  readonly initTimeoutMs?: number
  /** How long an app in the process runtime may take to start listening. Default: 14,000. */
  readonly listenMs?: number
  /** How long an app in the process runtime may take to exit after SIGTERM. Default: 5,000. */
  readonly graceMs?: number
  /** How long a start or a health check may wait for a core on top of its time limit. Default: 120,000. */
  readonly maxCpuWaitMs?: number
  /** Drives every timeout and delay of the pool. Hosts and functions keep their own time. Default: the system's. */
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

/** A handler boots without waiting for anything but the CPU. */
const booting = { cpuMs: 0, isRunnable: true }

interface Settings {
  readonly spareMemoryMb: number
  readonly initTimeoutMs: number
  readonly listenMs: number
  readonly graceMs: number
  readonly maxCpuWaitMs: number
  readonly nice: number
  readonly onLog: (log: Executor.Log) => void
}

/** The function that a worker is loading or running. */
interface Tenant {
  readonly id: string
  readonly spec: Executor.StartSpec
}

type Track = (worker: Resident) => void

export const make = (options: Options = {}): ExecutorPool => new ExecutorPool(options)

/** Spares are warmed up only while fewer instances are running, since each warmed instance keeps about 6 MB more. */
const maxWarmedInstances = 8

export class ExecutorPool implements Executor.Executor {
  readonly memory: MemoryBudget
  onWork: Executor.Executor["onWork"]
  groupListener: Group.Listener | undefined
  readonly #idleCores = new IdleCores.IdleCores()
  readonly #settings: Settings
  readonly #clock: Clock.Clock
  readonly #limit: InstanceLimit
  readonly #sandboxes: Sandboxes | undefined
  readonly #tenants = new Map<ExecutorWorker, Tenant>()
  readonly #hosts: Hosts
  readonly #spares: Spares
  readonly #queue: StartQueue
  readonly #quarantine: Quarantine
  readonly #cpu: CpuWatch
  /** See `Control.AppSpec`. */
  unsavedDirectory: string | undefined
  /** For the files of a database that has no sandbox. The node clears it at startup. */
  scratchDirectory: string = Os.tmpdir()
  #compileCache: CompileCache | undefined
  #groups: Groups | undefined
  /** The number of starts that have no worker yet. */
  #acquiring = 0
  #closed = false

  constructor(options: Options) {
    this.#settings = {
      spareMemoryMb: options.spareMemoryMb ?? 128,
      initTimeoutMs: options.initTimeoutMs ?? Lifecycle.defaults.worker.startupMs,
      listenMs: options.listenMs ?? Lifecycle.defaults.process.startupMs,
      graceMs: options.graceMs ?? Lifecycle.defaults.process.graceMs,
      maxCpuWaitMs: options.maxCpuWaitMs ?? Lifecycle.maxCpuWaitMs,
      nice: options.nice ?? 10,
      onLog: options.onLog ?? (() => {})
    }
    this.#clock = options.clock ?? Clock.system
    this.#cpu = new CpuWatch(this.#clock)
    this.memory = new MemoryBudget(this.#clock, options.readMemory ?? Memory.makeReader(), Memory.countKills)
    this.#limit = new InstanceLimit(this.#clock, options.sandboxes !== undefined, options.system)
    this.#sandboxes = options.sandboxes
    this.#quarantine = new Quarantine(this.#clock)
    this.#queue = new StartQueue({
      clock: this.#clock,
      slots: options.concurrentStarts ?? Math.max(2, Os.availableParallelism()),
      maxInstances: () => this.limit.max
    })
    this.#hosts = new Hosts({
      clock: this.#clock,
      folder: options.folder,
      sandboxes: options.sandboxes,
      isResting: () => this.#spares.isResting,
      hasKernelKilled: () => this.memory.hasKernelKilled(),
      onLine: (worker, line) => this.#log(worker, line),
      onExit: (host, reason, isShared) => this.#hostEnded(host, reason, isShared)
    })
    this.#spares = new Spares({
      clock: this.#clock,
      count: options.spares,
      memory: this.memory,
      boot: ({ isUrgent, isWarm }) =>
        this.#hosts.spawn(this.#settings.spareMemoryMb, {
          nice: isUrgent ? 0 : this.#settings.nice,
          isWarm: isWarm && this.instances < maxWarmedInstances
        }),
      isBacklogged: () => this.#queue.length > 0
    })
  }

  get spares(): number {
    return this.#spares.size
  }

  expectHandlers(isExpected: boolean): void {
    this.#spares.expectHandlers(isExpected)
  }

  /** Keeps the compiled code of large bundles in `directory`. */
  useCompileCache(directory: string): void {
    this.#compileCache = new CompileCache(directory)
  }

  async retainCompiled(versions: ReadonlyArray<Pick<Executor.StartSpec, "name" | "version">>): Promise<void> {
    await this.#compileCache?.retain(versions)
  }

  get bootFailure(): string | undefined {
    return this.#spares.lastFailure
  }

  judgeCores(): IdleCores.Verdict {
    return this.#idleCores.judge(this.#clock.now())
  }

  get cpuShortage(): number | undefined {
    return this.#cpu.shortage
  }

  get isAble(): boolean {
    return this.#spares.isAble
  }

  /** Resolves once all spares have booted or the pool has closed. */
  get ready(): Promise<void> {
    return this.#spares.ready
  }

  get instances(): number {
    return this.#running + this.#acquiring
  }

  /** Counts a group's process as one instance. */
  get #running(): number {
    return this.#tenants.size + (this.#groups?.processes ?? 0)
  }

  get members(): number {
    return this.#groups?.members ?? 0
  }

  get separations(): ReadonlyArray<Group.Separation> {
    return this.#groups?.separations ?? []
  }

  get limit(): Executor.InstanceLimit {
    return this.#limit.get(this.#running)
  }

  get isFull(): boolean {
    return this.instances >= this.limit.max
  }

  /** The hosts' process IDs, for tests and benchmarks. */
  get pids(): ReadonlyArray<number> {
    return this.#hosts.pids
  }

  start(spec: Executor.StartSpec): Promise<Executor.Instance> {
    const began = this.#clock.now()
    const group = isApp(spec) ? undefined : spec.options?.group
    return group === undefined ? this.#startAlone(spec, began) : this.#startMember(spec, group, began)
  }

  async #startMember(spec: Executor.StartSpec, group: string, began: number): Promise<Executor.Instance> {
    const groups = this.#groups ?? await this.#loadGroups()
    if (this.#closed) throw closedError()
    return await groups.start(spec, group, began) ?? this.#startAlone(spec, began)
  }

  async #loadGroups(): Promise<Groups> {
    const { Groups } = await import("./groups/Groups.ts")
    const groups = this.#groups ??= new Groups({
      ...this.#settings,
      clock: this.#clock,
      hosts: this.#hosts,
      memory: this.memory,
      locate: (name, path) => this.#locate(name, path),
      hasGrant: (name) => this.#sandboxes?.hasGrant(name) === true,
      timesOf: (spec) => this.#timesOf(spec),
      admit: (spec, member, withinMs) => this.#admit(spec, member, withinMs, (reason) => void member.retire(reason)),
      onWork: (from, report) => this.onWork?.(from, report),
      listener: () => this.groupListener
    })
    this.memory.sizeOfMember = (spec) => groups.sizeOf(spec)
    return groups
  }

  #startAlone(spec: Executor.StartSpec, began: number): Promise<Executor.Instance> {
    return this.#queue.admit(spec, () => this.memory.admit(spec, (track) => this.#startInTurn(spec, began, track)))
      .finally(() => this.#spares.replenish())
  }

  async #startInTurn(spec: Executor.StartSpec, began: number, track: Track): Promise<Executor.Instance> {
    const slot = await this.#queue.take(spec)
    try {
      if (this.#closed) throw closedError()
      if (this.isFull) this.#limit.recheck(this.#running)
      if (this.isFull) {
        const { cause, max } = this.limit
        throw startError("capacity", `the node has reached its limit of ${max} instances: ${cause}`)
      }
      return await this.#start(spec, { began, slot, track })
    } finally {
      slot.release()
    }
  }

  async run(spec: Executor.TaskSpec): Promise<Executor.Task> {
    const { run } = await import("../tasks/Task.ts")
    const supervisor = this.#hosts.supervise()
    return run(spec, { ...this.#settings, ...this.#timesOf(spec), memory: this.memory, supervisor })
  }

  /** A database starts whether or not it fits, because its callers are running already. */
  async openDatabase(spec: Executor.DatabaseSpec): Promise<Executor.Database> {
    const { DatabaseProcess } = await import("./DatabaseProcess.ts")
    const { nice } = this.#settings
    const database = new DatabaseProcess({
      ...spec,
      nice,
      clock: this.#clock,
      sandbox: this.#sandboxes?.empty(),
      scratch: this.scratchDirectory
    })
    this.memory.follow({ name: spec.name, version: spec.name, limits: { memoryMb: SqlLink.memoryMb } }, database)
    return database
  }

  async close(): Promise<void> {
    this.#closed = true
    this.#queue.close()
    this.#spares.close()
    const groups = this.#groups?.close()
    await Promise.all([this.#hosts.close(groups), this.#compileCache?.flush()])
  }

  async #start(
    spec: Executor.StartSpec,
    { began, slot, track }: { readonly began: number; readonly slot: Slot; readonly track: Track }
  ): Promise<Executor.Instance> {
    if (!isApp(spec)) {
      if (demandOf(spec) >= 0) this.#spares.noteStart(spec)
      slot.measure = () => booting
    }
    const warnings = new Set<string>()
    const cached = isApp(spec) ? undefined : this.#compileCache?.read(spec)
    this.#acquiring++
    const { start, worker } = await this.#worker(spec, warnings).finally(() => this.#acquiring--)
    track(worker)
    slot.measure = () => worker.host.activityOf(worker)

    const tenant = { spec: provide(worker, spec), id: nextId(spec.name) }
    this.#tenants.set(worker, tenant)
    void worker.exited.then(() => {
      this.#tenants.delete(worker)
      this.#spares.noteExit()
    })
    for (const text of warnings) this.#warn(worker, text)

    const { graceMs, startupMs } = this.#timesOf(spec)
    worker.graceMs = graceMs + (tasksMsOf(spec) ?? 0)
    worker.maxMemoryMb = 2 * spec.limits.memoryMb + 256
    worker.host.assign(worker.id, spec.limits.memoryMb)

    const cancel = (): void => void worker.stop("the instance's startup was canceled")
    spec.signal?.addEventListener("abort", cancel)
    if (spec.signal?.aborted === true) cancel()

    const makeClock = (): CpuClock =>
      CpuTimeout.makeClock(this.#clock, worker.makeCpuMeter(), this.#settings.maxCpuWaitMs)
    const loading = makeClock()
    const clocks = { admission: loading, makeClock }
    try {
      const { initTimeoutMs, nice } = this.#settings
      const { startupMs: configured } = spec.options ?? {}
      const deadline = loading.now() + startupMs
      // An app reports its own startup timeout with a more helpful message, so let that timeout fire first. This one is
      // a fallback for apps whose event loop is blocked.
      const timeoutMs = Math.max(configured ?? initTimeoutMs, isApp(spec) ? startupMs + 1500 : 0)
      const options = { ...tenant, worker, start, began, nice, timeoutMs, cpu: this.#cpu, clock: loading }
      const { compiled, instance } = await InstanceLoader.load({ ...options, compiled: await cached })
      this.#save(worker, spec, compiled)

      await this.#admit(spec, instance, deadline - loading.now(), (reason) => worker.retire(reason), clocks)
      return instance
    } catch (error) {
      if (this.#closed) throw closedError()
      const stopped = worker.stop("the instance failed to start")
      await Promise.race([stopped, Clock.sleep(this.#clock, Lifecycle.failedStopMs, { ref: false })])
      if (loading.hasLost(startupMs)) throw startError("capacity", describeStarvation(loading.waitedMs))
      throw isApp(spec) ? error : await explainFailure(this.#clock, error, spec)
    } finally {
      spec.signal?.removeEventListener("abort", cancel)
    }
  }

  /** Waits until an instance passes its health check, if it has one, and keeps checking it. */
  async #admit(
    { domains, isEssential, name, options }: Executor.StartSpec,
    instance: Executor.Instance,
    withinMs: number,
    retire: (reason: Executor.ExitReason) => void,
    clocks?: { readonly admission: Clock.Clock; readonly makeClock: () => Clock.Clock }
  ): Promise<void> {
    if (options?.health === undefined) return
    const target = { clock: this.#clock, instance, path: options.health, ...HealthCheck.hostsOf(domains) }
    const excused = await HealthCheck.admit(
      { ...target, clock: clocks?.admission ?? this.#clock },
      withinMs,
      isEssential
    )
    if (excused !== undefined) {
      const text = `started late, because its health path only redirects and ${excused}; make it return 2xx`
      const { id, version } = instance
      this.#settings.onLog({ ...Control.warning(text), instance: id, name, version })
    }
    HealthCheck.watch(
      target,
      (message) => retire({ kind: "crashed", message }),
      excused !== undefined,
      clocks?.makeClock
    )
  }

  #locate(name: string, path: string): string | undefined {
    return this.#sandboxes === undefined ? path : this.#sandboxes.locate(name, path)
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
  ): Promise<{ readonly worker: ExecutorWorker; readonly start: "prewarmed" | "cold" }> {
    const { memoryMb } = spec.limits
    const sandboxes = this.#sandboxes
    const env = HostEnvironment.resolve(spec.env, (text) => warnings.add(text), (path) => this.#locate(spec.name, path))
    const isBackground = demandOf(spec) < 0
    const boot = { nice: isBackground || this.#queue.length > 0 ? this.#settings.nice : 0, isWarm: false, isBackground }
    try {
      if (isApp(spec)) return { worker: await this.#spawnApp(spec, env), start: "cold" }
      if (sandboxes === undefined ? this.#quarantine.has(spec.version) : !this.#fitsSpare(spec, env)) {
        return { worker: await this.#hosts.spawnAlone(memoryMb, boot, { env, spec }), start: "cold" }
      }
      if (env !== undefined) return { worker: await this.#hosts.spawnWith(env, memoryMb, boot), start: "cold" }
      // A background start leaves the spares to the starts that calls wait for.
      if (memoryMb > this.#settings.spareMemoryMb || isBackground) {
        return { worker: await this.#hosts.spawn(memoryMb, boot), start: "cold" }
      }
      return await this.#spares.take()
    } catch (reason) {
      if (!isReason(reason)) throw reason
      const cause = env === undefined || this.#closed
        ? undefined
        : await (sandboxes?.checkEnvironment(spec.name, env).catch(() => undefined) ??
          NodeCheck.environment(this.#clock, env))
      if (cause !== undefined && env?.["NODE_OPTIONS"] !== undefined) {
        warnings.add(`NODE_OPTIONS is ignored: ${cause}`)
        return this.#worker({ ...spec, env: { ...spec.env, NODE_OPTIONS: "" } }, warnings)
      }
      const kind = reason.lacksRoom === true ? "capacity" : isApp(spec) ? reason.kind : "host-crash"
      throw startError(this.#closed ? "closed" : kind, cause ?? reason.message, reason.exitCode)
    }
  }

  #fitsSpare(spec: Executor.StartSpec, env: Launcher.Environment | undefined): boolean {
    return env === undefined && spec.limits.memoryMb <= this.#settings.spareMemoryMb &&
      this.#sandboxes?.fitsSpare(spec) === true
  }

  #spawnApp(spec: Executor.StartSpec, env: Control.AppSpec["env"] = {}): Promise<ExecutorWorker> {
    const { graceMs, startupMs: listenMs } = this.#timesOf(spec)
    const app = {
      ...Control.originOf(spec),
      env,
      variables: spec.env,
      listenMs,
      graceMs,
      tasksMs: tasksMsOf(spec),
      unsavedDirectory: this.unsavedDirectory
    }
    return this.#hosts.supervise().spawnWorker(spec.limits.memoryMb, { nice: this.#settings.nice, isWarm: false }, app)
  }

  #hostEnded(host: ExecutorHost, reason: Executor.ExitReason, isShared: boolean): void {
    this.#spares.noteHostExit(host, isShared && reason.kind !== "stopped")
    if (reason.kind !== "host-crash") return

    const affected = [...this.#tenants]
      .filter(([worker]) => worker.host === host)
      .map(([worker, { spec }]) => ({ worker, version: spec.version, inflight: worker.inflight }))
    this.#quarantine.blame(affected, affected.find(({ worker }) => worker === host.culprit))
  }

  #save(worker: ExecutorWorker, spec: Executor.StartSpec, compiled: Uint8Array | undefined): void {
    if (compiled === undefined) return
    this.#compileCache?.write(spec, compiled).catch((error: Error) =>
      this.#warn(worker, `the node could not cache the compiled code, so cold starts are slower: ${error.message}`)
    )
  }

  #warn(worker: ExecutorWorker, text: string): void {
    this.#log(worker, Control.warning(text))
  }

  #log(worker: ExecutorWorker, line: Control.Line): void {
    const tenant = this.#tenants.get(worker)
    if (tenant === undefined) return this.#groups?.log(worker, line)

    const { id, spec } = tenant
    const { name, version } = spec
    const { work, ...output } = line
    if (work !== undefined) this.onWork?.({ name, version }, work)
    if (work !== undefined && line.dropped === 0) return
    const log = { ...output, instance: id, name, version }
    spec.onLog?.(log)
    this.#settings.onLog(log)
  }
}

/** workerd does not report its `waitUntil` tasks, so its supervisor waits for them, for up to one call timeout. */
const tasksMsOf = ({ limits, options }: Executor.StartSpec): number | undefined =>
  options?.workerd === undefined ? undefined : limits.timeoutMs

const isApp = ({ bundlePath }: Executor.StartSpec): boolean => Launch.isLaunchFile(bundlePath)

/** Returns the spec with the path at which the worker's host finds the bundle. */
const provide = (worker: ExecutorWorker, spec: Executor.StartSpec): Executor.StartSpec => {
  try {
    return { ...spec, bundlePath: worker.host.launcher.provide?.(spec.bundlePath) ?? spec.bundlePath }
  } catch (error) {
    const reason = sandboxFailure(error)
    worker.kill(reason)
    // As with any bundle that cannot be read, the gateway then restores the files.
    throw startError("import-failed", reason.message)
  }
}
