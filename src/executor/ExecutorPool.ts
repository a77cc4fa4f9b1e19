/** The executor of a node: instances of functions in worker threads of executor hosts, with spares kept warm.
 *
 * Boundary: it starts, counts and ends instances and hosts; which instance serves a call, and when a call has taken too
 * long, is the gateway's decision. A spare is a worker that has everything but the function; what a start waits for is
 * then the import of its bundle. Versions whose host died under them are suspects and get a host of their own.
 * Invariants: F1, F2, M5 (instances, starts, spares, hosts and suspects are bounded). */
import * as Path from "node:path"
import * as Executor from "../functions/protocol/Executor.ts"
import type * as Control from "./Control.ts"
import * as ExecutorHost from "./ExecutorHost.ts"
import { ExecutorInstance } from "./ExecutorInstance.ts"
import * as HostEnvironment from "./HostEnvironment.ts"
import * as NodeCheck from "./NodeCheck.ts"
import { SocketDirectory } from "./SocketDirectory.ts"

export interface Options {
  /** Pre-warmed workers to keep. Default: 1, and 2 while functions start soon after one another. */
  readonly spares?: number | undefined
  /** Milliseconds without a start after which starts are rare again. Default 5,000. */
  readonly restMs?: number
  /** Heap limit of spares in MiB; functions that need more start cold. Default 128. */
  readonly spareMemoryMb?: number
  /** Instances at once, those starting included. Default 64. */
  readonly maxInstances?: number
  /** Starts at once; up to 256 more wait. Default 4. */
  readonly concurrentStarts?: number
  /** Milliseconds a bundle may take to load. Default 10,000. */
  readonly initTimeoutMs?: number
  /** Niceness of function threads, 0 to 19. Default 10. */
  readonly nice?: number
  /** Where the private folder for sockets is made; a short path. Default: the system's folder for temporary files. */
  readonly folder?: string
  readonly onLog?: (log: Executor.Log) => void
}

const MaxWaiting = 256
const MaxSuspects = 256
/** A start that takes longer waits for something else than the processor: the next one begins beside it. */
const TurnMs = 1000
/** A suspect whose own host has lived this long may return to the shared one. */
const ClearMs = 5 * 60_000
const MaxBackoffMs = 5000
/** After so many in a row the cause is not one function that took its host along. */
const LastingFailures = 5
/** Making a spare would slow down the first calls of the instance that took one. */
const RefillMs = 50

interface Settings {
  readonly spares: number | undefined
  readonly restMs: number
  readonly spareMemoryMb: number
  readonly maxInstances: number
  readonly concurrentStarts: number
  readonly initTimeoutMs: number
  readonly nice: number
  readonly onLog: (log: Executor.Log) => void
}

export const make = (options: Options = {}): ExecutorPool => new ExecutorPool(options)

export class ExecutorPool implements Executor.Executor {
  readonly #settings: Settings
  readonly #folder: SocketDirectory
  readonly #instances = new Map<ExecutorHost.ExecutorWorker, ExecutorInstance>()
  readonly #hosts = new Set<ExecutorHost.ExecutorHost>()
  readonly #suspects = new Map<string, number>()
  readonly #waiting: Array<() => void> = []
  readonly #takers: Array<{
    readonly resolve: (worker: ExecutorHost.ExecutorWorker) => void
    readonly reject: (reason: Executor.ExitReason) => void
  }> = []
  readonly #expecting: Array<() => void> = []
  /** Hosts of functions with process variables, by these. */
  readonly #particular = new Map<string, ExecutorHost.ExecutorHost>()
  #shared: ExecutorHost.ExecutorHost | undefined
  #spares: Array<ExecutorHost.ExecutorWorker> = []
  #booting = 0
  #running = 0
  #acquiring = 0
  #failures = 0
  #hasBooted = false
  /** Functions start soon after one another. */
  #isBurst = false
  /** Runs while the last start is recent. */
  #resting: NodeJS.Timeout | undefined
  #timer: NodeJS.Timeout | undefined
  #closed = false

  constructor(options: Options) {
    this.#settings = {
      spares: options.spares,
      restMs: options.restMs ?? 5000,
      spareMemoryMb: options.spareMemoryMb ?? 128,
      maxInstances: options.maxInstances ?? 64,
      concurrentStarts: options.concurrentStarts ?? 4,
      initTimeoutMs: options.initTimeoutMs ?? 10_000,
      nice: options.nice ?? 10,
      onLog: options.onLog ?? (() => {})
    }
    this.#folder = new SocketDirectory(options.folder)
    this.#refill()
  }

  get spares(): number {
    return this.#spares.length
  }

  /** Spares to keep. */
  get #wanted(): number {
    return this.#settings.spares ?? (this.#isBurst ? 2 : 1)
  }

  get isAble(): boolean {
    // Without spares only calls would find out, and a node that is not ready gets none.
    return this.#settings.spares === 0 || (this.#hasBooted && this.#failures < LastingFailures)
  }

  /** Resolves once all spares are there, or the pool is closed. */
  get ready(): Promise<void> {
    if (this.#closed || this.#spares.length >= this.#wanted) return Promise.resolve()
    return new Promise((resolve) => this.#expecting.push(resolve))
  }

  /** Instances that run or start. */
  get instances(): number {
    return this.#instances.size + this.#acquiring
  }

  get isFull(): boolean {
    return this.instances >= this.#settings.maxInstances
  }

  /** Process ids of the hosts, for those who measure or break them. */
  get pids(): ReadonlyArray<number> {
    return [...this.#hosts].flatMap(({ pid }) => pid === undefined ? [] : [pid])
  }

  async start(spec: Executor.StartSpec): Promise<Executor.Instance> {
    const began = performance.now()
    await this.#admit()
    this.#noteStart()
    let isCounted = true
    const pass = (): void => {
      if (!isCounted) return
      isCounted = false
      this.#running--
      this.#waiting.shift()?.()
    }
    const timer = setTimeout(pass, TurnMs)
    try {
      return await this.#start(spec, began)
    } finally {
      clearTimeout(timer)
      pass()
      this.#refillLater(RefillMs)
    }
  }

  async close(): Promise<void> {
    this.#closed = true
    clearTimeout(this.#timer)
    clearTimeout(this.#resting)
    for (const next of this.#waiting.splice(0)) next()
    for (const next of this.#expecting.splice(0)) next()
    for (const { reject } of this.#takers.splice(0)) reject({ kind: "stopped", message: "the executor closed" })
    const hosts = [...this.#hosts]
    for (const host of hosts) host.kill({ kind: "stopped", message: "the executor closed" })
    await Promise.all(hosts.map(({ exited }) => exited))
    this.#folder.remove()
  }

  #noteStart(): void {
    this.#isBurst = this.#resting !== undefined
    clearTimeout(this.#resting)
    this.#resting = setTimeout(() => {
      this.#resting = undefined
      this.#isBurst = false
      this.#trim()
    }, this.#settings.restMs)
  }

  #trim(): void {
    for (const spare of this.#spares.splice(this.#wanted)) spare.kill({ kind: "stopped", message: "starts are rare" })
  }

  async #admit(): Promise<void> {
    if (this.#running >= this.#settings.concurrentStarts) {
      if (this.#waiting.length >= MaxWaiting) throw refuse("capacity", "too many starts are waiting")
      await new Promise<void>((resolve) => this.#waiting.push(resolve))
    }
    if (this.#closed || this.isFull) {
      this.#waiting.shift()?.()
      throw this.#closed
        ? refuse("closed", "the executor is closed")
        : refuse("capacity", `${this.#settings.maxInstances} instances run already`)
    }
    this.#running++
    this.#acquiring++
  }

  async #start(spec: Executor.StartSpec, began: number): Promise<Executor.Instance> {
    const warnings = new Set<string>()
    const { start, worker } = await this.#worker(spec, warnings).finally(() => this.#acquiring--)
    const instance = new ExecutorInstance({ worker, spec, start })
    this.#instances.set(worker, instance)
    void worker.exited.then(() => this.#instances.delete(worker))
    for (const text of warnings) {
      this.#log(worker, { level: "warn", text, at: Date.now(), callId: undefined, dropped: 0 })
    }
    worker.host.assign(worker.id, spec.limits.memoryMb)
    const giveUp = (): void => void instance.stop("its start was given up")
    spec.signal?.addEventListener("abort", giveUp)
    if (spec.signal?.aborted === true) giveUp()
    try {
      await instance.init({ began, nice: this.#settings.nice, timeoutMs: this.#settings.initTimeoutMs })
    } catch (error) {
      await instance.stop("it did not start")
      throw await explained(error, spec)
    } finally {
      spec.signal?.removeEventListener("abort", giveUp)
    }
    return instance
  }

  async #worker(
    spec: Executor.StartSpec,
    warnings: Set<string>
  ): Promise<{ readonly worker: ExecutorHost.ExecutorWorker; readonly start: "prewarmed" | "cold" }> {
    const { memoryMb } = spec.limits
    const env = HostEnvironment.resolve(spec.env, (text) => warnings.add(text))
    try {
      if (this.#isSuspect(spec.version)) return { worker: await ending(this.#host(env), memoryMb), start: "cold" }
      if (env !== undefined) return { worker: await ending(this.#hostWith(env), memoryMb), start: "cold" }
      if (memoryMb > this.#settings.spareMemoryMb) {
        return { worker: await this.#spawn(memoryMb), start: "cold" }
      }
      const spare = this.#spares.shift()
      if (spare !== undefined) return { worker: spare, start: "prewarmed" }
      const { promise, reject, resolve } = Promise.withResolvers<ExecutorHost.ExecutorWorker>()
      this.#takers.push({ reject, resolve })
      // After trouble the timer decides, so that a host that cannot live is not started in a loop.
      if (this.#failures === 0) this.#refill()
      else this.#retryLater()
      return { worker: await promise, start: "cold" }
    } catch (reason) {
      if (!isReason(reason)) throw reason
      const cause = env === undefined || this.#closed ? undefined : await NodeCheck.environment(env)
      if (cause !== undefined && env?.["NODE_OPTIONS"] !== undefined) {
        warnings.add(`NODE_OPTIONS is ignored: ${cause}`)
        return this.#worker({ ...spec, env: { ...spec.env, NODE_OPTIONS: "" } }, warnings)
      }
      const kind = reason.lacksRoom === true ? "capacity" : "host-crash"
      throw refuse(this.#closed ? "closed" : kind, cause ?? reason.message)
    }
  }

  /** The host of functions with these process variables. */
  #hostWith(env: Readonly<Record<string, string>>): ExecutorHost.ExecutorHost {
    const key = JSON.stringify(env)
    const known = this.#particular.get(key)
    if (known?.alive === true) return known
    const host = this.#host(env)
    this.#particular.set(key, host)
    void host.exited.then(() => {
      if (this.#particular.get(key) === host) this.#particular.delete(key)
    })
    return host
  }

  #sharedHost(): ExecutorHost.ExecutorHost {
    if (this.#shared === undefined || !this.#shared.alive || this.#shared.isFull) this.#shared = this.#host()
    return this.#shared
  }

  /** A worker beside others; where their host can take no more, in the next one. */
  async #spawn(memoryMb: number, nice?: number): Promise<ExecutorHost.ExecutorWorker> {
    const host = this.#sharedHost()
    try {
      const worker = await host.spawnWorker(memoryMb, nice)
      void worker.exited.then(() => {
        if (host.isFull && host.size === 0) host.kill({ kind: "stopped", message: "its functions have ended" })
      })
      return worker
    } catch (reason) {
      // One that cannot take its first worker is not too full.
      if (!host.isFull || host.size === 0) throw reason
      return this.#spawn(memoryMb, nice)
    }
  }

  #host(env?: Readonly<Record<string, string>>): ExecutorHost.ExecutorHost {
    const host: ExecutorHost.ExecutorHost = new ExecutorHost.ExecutorHost({
      folder: this.#folder,
      env: env ?? {},
      onLine: (worker, line) => this.#log(worker, line),
      onExit: (reason) => this.#hostEnded(host, reason)
    })
    this.#hosts.add(host)
    return host
  }

  #hostEnded(host: ExecutorHost.ExecutorHost, reason: Executor.ExitReason): void {
    this.#hosts.delete(host)
    const before = this.#spares.length
    this.#spares = this.#spares.filter((spare) => spare.host !== host)
    if (host === this.#shared || this.#spares.length < before) this.#retryLater()
    if (reason.kind !== "host-crash") return
    const there = [...this.#instances].filter(([worker]) => worker.host === host).map(([, instance]) => instance)
    const culprit = host.culprit === undefined ? undefined : this.#instances.get(host.culprit)
    const busy = there.filter(({ inflight }) => inflight > 0)
    const suspects = culprit !== undefined ? [culprit] : busy.length > 0 ? busy : there
    for (const { version } of suspects) this.#suspect(version)
  }

  #suspect(version: string): void {
    this.#suspects.delete(version)
    this.#suspects.set(version, performance.now())
    for (const oldest of this.#suspects.keys()) {
      if (this.#suspects.size <= MaxSuspects) break
      this.#suspects.delete(oldest)
    }
  }

  #isSuspect(version: string): boolean {
    const since = this.#suspects.get(version)
    if (since === undefined) return false
    if (performance.now() - since < ClearMs) return true
    this.#suspects.delete(version)
    return false
  }

  /** Makes workers for those who wait for one, and the spares that are missing. */
  #refill(): void {
    const wanted = (): number => this.#wanted + this.#takers.length
    while (!this.#closed && this.#spares.length + this.#booting < wanted()) {
      // The first call of a node waits for its first worker.
      const isAwaited = !this.#hasBooted || this.#booting < this.#takers.length
      const nice = isAwaited ? 0 : this.#settings.nice
      this.#booting++
      this.#spawn(this.#settings.spareMemoryMb, nice).then(
        (worker) => this.#booted(worker),
        (reason) => {
          this.#booting--
          // Room may come back: the gateway closes idle connections, other programs end.
          if (reason.lacksRoom !== true || this.#failures >= LastingFailures) this.#takers.shift()?.reject(reason)
          this.#retryLater()
        }
      )
    }
  }

  #booted(worker: ExecutorHost.ExecutorWorker): void {
    this.#booting--
    this.#failures = 0
    this.#hasBooted = true
    const taker = this.#takers.shift()
    if (taker !== undefined) return taker.resolve(worker)
    this.#spares.push(worker)
    this.#trim() // it may have taken longer than the burst for which it was begun
    if (this.#spares.length >= this.#wanted) { for (const next of this.#expecting.splice(0)) next() }
    void worker.exited.then(() => {
      if (!this.#spares.includes(worker)) return
      this.#spares = this.#spares.filter((spare) => spare !== worker)
      this.#retryLater()
    })
  }

  /** Fills up again, at once after the first trouble, then ever later. */
  #retryLater(): void {
    if (this.#timer !== undefined) return
    this.#refillLater(this.#failures === 0 ? 0 : Math.min(MaxBackoffMs, 50 * 2 ** this.#failures))
    this.#failures++
  }

  #refillLater(wait: number): void {
    if (this.#closed || this.#timer !== undefined) return
    this.#timer = setTimeout(() => {
      this.#timer = undefined
      this.#refill()
    }, wait)
  }

  #log(worker: ExecutorHost.ExecutorWorker, line: Control.Line): void {
    const instance = this.#instances.get(worker)
    if (instance === undefined) return
    const { id, name, version } = instance
    const log = { instance: id, name, version, ...line }
    instance.log(log)
    this.#settings.onLog(log)
  }
}

const refuse = (reason: Executor.StartReason, message: string): Executor.StartError =>
  new Executor.StartError({ reason, message })

/** A worker in a host that ends with the last of them. */
const ending = async (host: ExecutorHost.ExecutorHost, memoryMb: number): Promise<ExecutorHost.ExecutorWorker> => {
  const end = (): void => {
    if (host.size === 0) host.kill({ kind: "stopped", message: "its functions have ended" })
  }
  try {
    const worker = await host.spawnWorker(memoryMb)
    void worker.exited.then(end)
    return worker
  } catch (reason) {
    end()
    throw reason
  }
}

/** With the place, where the import did not say it. */
const explained = async (error: unknown, { bundlePath }: Executor.StartSpec): Promise<unknown> => {
  if (!Executor.isStartError(error) || !error.message.startsWith("SyntaxError")) return error
  if (error.message.includes(Path.basename(bundlePath))) return error
  const place = await NodeCheck.syntax(bundlePath)
  return place === undefined ? error : refuse(error.reason, place)
}

const isReason = (value: unknown): value is Executor.ExitReason =>
  typeof value === "object" && value !== null && "kind" in value && "message" in value
