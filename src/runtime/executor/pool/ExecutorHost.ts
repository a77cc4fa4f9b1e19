/** Controls one executor host process from the node process. The host's workers are threads in the worker runtime
 * (`HostMain`) and processes in the process runtime (`SupervisorMain`). A sandboxed handler is its own host (`HandlerProcess`).
 *
 * The host inherits no environment variables. It runs in its own process group, so Ctrl-C does not reach it, and the
 * node can kill the host and its children together.
 *
 * Invariants: F2 (a function has only a bounded effect on its node and on other functions). */
import type { ChildProcess } from "node:child_process"
import * as Net from "node:net"
import process from "node:process"
import * as Lifecycle from "../../../contract/Lifecycle.ts"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as TaskLink from "../../../contract/protocol/TaskLink.ts"
import type * as Clock from "../../../os/Clock.ts"
import * as DevMode from "../../../os/DevMode.ts"
import * as EntryPoint from "../../../os/EntryPoint.ts"
import * as CpuWait from "../../../os/process/CpuWait.ts"
import * as Memory from "../../../os/process/Memory.ts"
import * as Control from "../channel/Control.ts"
import * as HostMessages from "../channel/HostMessages.ts"
import * as ProcessGroup from "../process/ProcessGroup.ts"
import * as CpuTimeout from "./CpuTimeout.ts"
import { ExecutorWorker, type Host, lost } from "./ExecutorWorker.ts"
import type * as Launcher from "./Launcher.ts"
import { describeStarvation } from "./StartFailure.ts"

export interface Options {
  readonly clock: Clock.Clock
  readonly runtime: keyof typeof runtimes
  readonly launcher: Launcher.Launcher
  readonly env: Readonly<Record<string, string>>
  readonly onLine: (worker: ExecutorWorker, line: Control.Line) => void
  /** Called when the process exits, just before its workers are marked as ended. */
  readonly onExit: (reason: Executor.ExitReason) => void
  /** Whether the kernel has just killed a process for lack of memory. */
  readonly hasKernelKilled: () => boolean
}

/** If a worker outlives its grace period by `killMarginMs`, its whole host is killed. The process runtime has
 * a longer boot timeout because it must copy the app's files first. The kernel kills in order of `oomScore`: instances,
 * then the supervisor, and the node last. */
const runtimes = {
  worker: {
    main: new URL("../HostMain.ts", import.meta.url),
    flags: ["--expose-internals"], // See `FetchClasses`.
    bootTimeoutMs: 15_000,
    killMarginMs: 2000,
    oomScore: 1000
  },
  process: {
    main: new URL("../SupervisorMain.ts", import.meta.url),
    flags: ["--max-semi-space-size=1"], // A larger young generation would only fill up with garbage.
    bootTimeoutMs: Lifecycle.filesMs,
    killMarginMs: 10_000,
    oomScore: 500
  }
}

/** On a slow machine, a boot may take `bootMargin` times as long as the first one did. */
let firstBootMs: number | undefined
const bootMargin = 4
const slowestBootMs = 30_000

const shortages: ReadonlySet<unknown> = new Set(["EMFILE", "ENFILE", "EAGAIN", "ENOMEM"])

export const killedByKernel: Executor.ExitReason = {
  kind: "out-of-memory",
  message: "the node ran out of memory, and the kernel killed it",
  lacksRoom: true
}

/** All connections read into this buffer, and each `Mux` copies its frames out. */
const readBuffer = Buffer.allocUnsafeSlow(256 * 1024)

interface Booting {
  readonly path: string
  readonly cancelTimer: Clock.Cancel
  readonly resolve: (worker: ExecutorWorker) => void
  readonly reject: (reason: Executor.ExitReason) => void
  socket: Net.Socket | undefined
}

export class ExecutorHost implements Host {
  readonly #options: Options
  readonly #child: ChildProcess
  readonly #send: (message: Control.ToHost) => void
  readonly #workers = new Map<number, ExecutorWorker>()
  /** The listener for each task's messages. Tasks and workers share one sequence of IDs. */
  readonly #tasks = new Map<number, (message: Control.ToNode) => void>()
  /** The process group of each app and task. */
  readonly #groups = new Map<number, number>()
  readonly #questions = new Map<number, (answer: Control.DataAnswer) => void>()
  readonly #booting = new Map<number, Booting>()
  readonly exited: Promise<Executor.ExitReason>
  #lastId = 0
  #reason: Executor.ExitReason | undefined
  #culprit: ExecutorWorker | undefined
  #gone = false
  #full = false

  constructor(options: Options) {
    this.#options = options
    const { promise, resolve } = Promise.withResolvers<Executor.ExitReason>()
    this.exited = promise
    const { flags, main } = runtimes[options.runtime]
    const program = { flags, main: EntryPoint.url(main) }
    const { child, drain, send } = options.launcher.launch(program, options.env, (message) => this.#receive(message))
    this.#child = child
    this.#send = send
    if (child.pid !== undefined) Memory.preferToKill(child.pid, runtimes[options.runtime].oomScore)
    this.#child.on("error", (error) => {
      const lacksRoom = "code" in error && shortages.has(error.code)
      this.#ended({ message: `the function process could not be started: ${error.message}`, lacksRoom }, resolve)
    })
    this.#child.on("exit", (code, signal) => {
      const isKernel = (signal === "SIGKILL" || code === 137) && options.hasKernelKilled()
      const end = isKernel ? killedByKernel : { message: `the function process exited with ${signal ?? code}` }
      if (drain === undefined) this.#ended(end, resolve)
      else void drain().then(() => this.#ended(end, resolve))
    })
  }

  get clock(): Clock.Clock {
    return this.#options.clock
  }

  get runtime(): Options["runtime"] {
    return this.#options.runtime
  }

  get killMarginMs(): number {
    return runtimes[this.runtime].killMarginMs
  }

  get launcher(): Launcher.Launcher {
    return this.#options.launcher
  }

  get pid(): number | undefined {
    return this.#child.pid
  }

  get alive(): boolean {
    return this.#reason === undefined
  }

  /** Whether the host has rejected a new worker. Its existing workers keep running. */
  get isFull(): boolean {
    return this.#full
  }

  get size(): number {
    return this.#workers.size + this.#booting.size
  }

  get workers(): Iterable<ExecutorWorker> {
    return this.#workers.values()
  }

  /** Boots a worker. Rejects with an `Executor.ExitReason`. */
  spawnWorker(memoryMb: number, boot: Control.Boot, app?: Control.AppSpec): Promise<ExecutorWorker> {
    if (this.#reason !== undefined) return Promise.reject(this.#reason)
    const id = ++this.#lastId
    const { promise, reject, resolve } = Promise.withResolvers<ExecutorWorker>()
    let path: string
    try {
      path = this.launcher.socketPath()
    } catch (error) {
      reject({ kind: "crashed", message: error instanceof Error ? error.message : String(error) })
      return promise
    }
    const startedAt = this.clock.now()
    const meter = CpuWait.makeMeter(() =>
      CpuWait.threadsOf(this.runtime === "worker" ? this.pid : this.#groups.get(id))
    )
    const clock = CpuTimeout.makeClock(this.clock, meter, Lifecycle.maxCpuWaitMs)
    const timeoutMs = Math.max(runtimes[this.runtime].bootTimeoutMs, bootMargin * (firstBootMs ?? slowestBootMs))
    const cancelTimer = clock.setTimer(timeoutMs, () =>
      this.#failBoot(
        id,
        clock.hasLost(timeoutMs)
          ? { kind: "crashed", message: describeStarvation(clock.waitedMs), lacksRoom: true }
          : { kind: "crashed", message: "timed out waiting for the instance to boot" }
      ))
    if (this.runtime === "worker" && firstBootMs === undefined) {
      // The caller handles a failure.
      promise.then(() => firstBootMs ??= Math.min(slowestBootMs, this.clock.now() - startedAt), () => {})
    }
    this.#booting.set(id, { path, cancelTimer, resolve, reject, socket: undefined })
    this.#send({ _tag: "Spawn", id, path, memoryMb, ...boot, app, isDev: DevMode.isOn })
    return promise
  }

  /** Returns the task's ID. The last message that `listener` receives is `Finished`, even if the supervisor dies. */
  runTask(task: Omit<Control.Run, "_tag" | "id">, listener: (message: Control.ToNode) => void): number {
    const id = ++this.#lastId
    this.#tasks.set(id, listener)
    this.#send({ ...task, _tag: "Run", id })
    return id
  }

  acknowledge(id: number, stream: TaskLink.Output["stream"]): void {
    this.#send({ _tag: "Acknowledge", id, stream })
  }

  writeInput(id: number, data: Uint8Array): void {
    this.#send({ _tag: "Input", id, base64: Buffer.from(data).toString("base64") })
  }

  /** Starts enforcing a worker's memory limit. */
  assign(id: number, memoryMb: number): void {
    this.#send({ _tag: "Assign", id, memoryMb })
  }

  /** Call it before a worker loads its function. The worker lowers only its own thread. */
  lowerPriority(worker: ExecutorWorker, nice: number): void {
    const warn = (text: string): void => this.#options.onLine(worker, Control.warning(text))
    if (this.pid !== undefined && !this.#gone) this.launcher.lowerPriority?.(this.pid, nice, warn)
  }

  /** Tells the supervisor that an app has started. */
  serve(id: number): void {
    if (this.runtime === "process") this.#send({ _tag: "Serve", id })
  }

  /** Asks the supervisor about an app's files. */
  ask(id: number, about: Control.DataQuestion): Promise<Control.DataAnswer> {
    if (this.runtime !== "process" || this.#gone) return Promise.resolve({})
    const question = ++this.#lastId
    this.#send({ _tag: "Ask", id, question, about })
    return new Promise<Control.DataAnswer>((resolve) => this.#questions.set(question, resolve))
      .finally(() => this.#questions.delete(question))
  }

  /** Requests a load report for an app whose calls go directly to its port. */
  measure(id: number, started: number): void {
    this.#send({ _tag: "Measure", id, started })
  }

  /** Measures a worker's use of the CPU. Returns undefined if that is not possible. */
  activityOf({ id, thread }: ExecutorWorker): ProcessGroup.Activity | undefined {
    const leader = this.#groups.get(id)
    if (leader !== undefined) return ProcessGroup.activityOf(leader)
    return thread === undefined ? undefined : ProcessGroup.threadActivityOf(thread)
  }

  /** A handler in a shared host has one thread. Any other worker has its processes to itself. */
  threadsOf({ id, thread }: ExecutorWorker): CpuWait.Threads {
    if (this.runtime === "process") return CpuWait.threadsOf(this.#groups.get(id))
    if (this.launcher.monitor !== undefined) return CpuWait.threadsOf(thread)
    return thread === undefined ? [] : [`${this.pid}/task/${thread}`]
  }

  killWorker(id: number, graceMs = 0): void {
    this.#send({ _tag: "Kill", id, graceMs })
  }

  killGroup(id: number): void {
    const leader = this.#groups.get(id)
    if (leader !== undefined) ProcessGroup.signal(leader, "SIGKILL")
  }

  kill(reason: Executor.ExitReason): void {
    this.#reason ??= reason
    const pid = this.#child.pid
    if (pid === undefined || this.#child.exitCode !== null || this.#child.signalCode !== null) return
    try {
      process.kill(-pid, "SIGKILL")
    } catch {
      this.#child.kill("SIGKILL")
    }
  }

  /** Stops the workers, allowing each its grace period, and then stops the host. */
  async close(reason: Executor.ExitReason): Promise<void> {
    this.#reason ??= reason
    for (const id of this.#booting.keys()) this.#failBoot(id, reason)
    const workers = [...this.#workers.values()]
    for (const worker of workers) worker.kill(reason)
    const graceMs = Math.max(0, ...workers.map(({ graceMs }) => graceMs))
    const cancelTimer = this.clock.setTimer(graceMs + this.killMarginMs, () => this.kill(reason))
    await Promise.all(workers.map(({ exited }) => exited))
    // The supervisor removes its working directories when it is disconnected.
    if (this.runtime === "process" && this.#child.connected) this.#child.disconnect()
    else this.kill(reason)
    await this.exited
    cancelTimer()
  }

  /** Kills the whole process because `worker` could not be terminated. */
  killFor(worker: ExecutorWorker): void {
    this.#culprit ??= worker
    this.kill({ kind: "host-crash", message: `worker thread ${worker.id} could not be terminated` })
  }

  /** The worker that caused the process to be killed, if known. */
  get culprit(): ExecutorWorker | undefined {
    return this.#culprit
  }

  #receive(message: Control.ToNode): void {
    this.#tasks.get(message.id)?.(message)
    switch (message._tag) {
      case "Output":
      case "Written":
        return undefined
      case "Finished":
        this.#groups.delete(message.id)
        return void this.#tasks.delete(message.id)
      case "Ready":
        return this.#connect(message.id, message.thread)
      case "Prepared": {
        const socket = this.#makeSocket(message.id)
        socket.cork()
        return this.#finishBoot(message.id, socket)
      }
      case "Listening": {
        // A worker host runs user code, which must not choose where the node connects.
        const worker = this.runtime === "process" ? this.#workers.get(message.id) : undefined
        return void worker?.useServer(message).catch((error: Error) => worker.kill({ ...lost, message: error.message }))
      }
      case "Load":
        return this.runtime === "process"
          ? this.#workers.get(message.id)?.onLoad?.(Uint8Array.from(message.report))
          : undefined
      case "Memory": {
        const worker = this.#workers.get(message.id)
        return void (worker && (worker.memoryMb = Math.min(message.mb, worker.maxMemoryMb)))
      }
      case "Group":
        return void this.#groups.set(message.id, message.pid)
      case "Full":
        this.#full = true
        return this.#failBoot(message.id, { kind: "crashed", message: message.message })
      case "Line": {
        const worker = this.#workers.get(message.id)
        if (worker === undefined) return
        worker.mayHaveTasks ||= message.line.work !== undefined
        return this.#options.onLine(worker, message.line)
      }
      case "Exposed": {
        const worker = this.#workers.get(message.id)
        return void (worker && (worker.isExposed = true))
      }
      case "Unsaved":
        return this.runtime === "process" ? this.#workers.get(message.id)?.unsaved.resolve(message.paths) : undefined
      case "Answer":
        return this.#questions.get(message.question)?.(message.answer)
      case "Report":
        return this.#workers.get(message.id)?.onReport?.(message.report)
      case "Retired":
        return this.#workers.get(message.id)?.retire({ kind: "crashed", message: message.cause })
      case "Exit": {
        const isKernel = message.wasKilled === true && this.#options.hasKernelKilled()
        const { exitCode, kind, message: text } = message
        const reason = isKernel ? killedByKernel : { kind, message: text, ...exitCode !== undefined && { exitCode } }
        this.#groups.delete(message.id)
        this.#failBoot(message.id, reason)
        const worker = this.#workers.get(message.id)
        this.#workers.delete(message.id)
        if (worker !== undefined && this.runtime === "process") worker.discarded = message.discarded
        return worker?.ended(reason)
      }
    }
  }

  #makeSocket(id: number): Net.Socket {
    const callback = (length: number): boolean => {
      const mux = this.#workers.get(id)?.mux
      mux?.receive(readBuffer.subarray(0, length))
      HostMessages.throttle(socket, mux?.inflight ?? 0)
      return true
    }
    const socket = new Net.Socket({ onread: { buffer: readBuffer, callback } })
    return socket
  }

  #connect(id: number, thread: number | undefined): void {
    const booting = this.#booting.get(id)
    if (booting === undefined) return this.#workers.get(id)?.connect()
    if (booting.socket !== undefined) return
    const socket = booting.socket = this.#makeSocket(id)
    socket.once("error", (error) => this.#failBoot(id, { kind: "crashed", message: error.message }))
    socket.once("connect", () => this.#finishBoot(id, socket, thread))
    this.launcher.connect(socket, booting.path)
  }

  #finishBoot(id: number, socket: Net.Socket, thread?: number): void {
    const booting = this.#booting.get(id)
    if (booting === undefined) return
    this.#booting.delete(id)
    booting.cancelTimer()
    const worker = new ExecutorWorker(this, id, socket, booting.socket === undefined ? booting.path : undefined)
    worker.thread = thread
    this.#workers.set(id, worker)
    booting.resolve(worker)
  }

  #failBoot(id: number, reason: Executor.ExitReason): void {
    const booting = this.#booting.get(id)
    if (booting === undefined) return
    this.#booting.delete(id)
    booting.cancelTimer()
    booting.socket?.destroy()
    this.killWorker(id)
    booting.reject(reason)
  }

  #ended(end: Omit<Executor.ExitReason, "kind">, resolve: (reason: Executor.ExitReason) => void): void {
    for (const answer of this.#questions.values()) answer({ error: end.message })
    if (this.#gone) return
    this.#gone = true
    const reason: Executor.ExitReason = this.#reason ?? { kind: "host-crash", ...end, ...this.launcher.explainExit?.() }
    this.#reason = reason
    for (const id of this.#groups.keys()) this.killGroup(id)
    for (const id of this.#booting.keys()) this.#failBoot(id, reason)
    for (const id of this.#tasks.keys()) {
      this.#receive({ _tag: "Finished", id, exit: TaskLink.failed("lost its supervisor process"), wasKilled: false })
    }
    const workers = [...this.#workers.values()]
    this.#workers.clear()
    this.#options.onExit(reason)
    for (const worker of workers) worker.ended(reason)
    void Promise.resolve(this.launcher.close?.()).then(() => resolve(reason))
  }
}
