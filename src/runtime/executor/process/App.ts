/** Supervises one instance in the process runtime, from creating its working directory to removing it.
 *
 * A Node.js server serves the gateway's connection itself (see `AppServer`). The gateway sends the calls of any
 * other server directly to its port. Invariants: F2 (the process group never outlives the instance). */
import { once } from "node:events"
import type * as Net from "node:net"
import * as Path from "node:path"
import process from "node:process"
import { Readable } from "node:stream"
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises"
import type { Launch } from "../../../contract/Launch.ts"
import * as Lifecycle from "../../../contract/Lifecycle.ts"
import { warningPrefix } from "../../../contract/protocol/LogLines.ts"
import type { Mount } from "../../../contract/protocol/Volume.ts"
import * as UnsavedData from "../../../contract/UnsavedData.ts"
import * as Clock from "../../../os/Clock.ts"
import { CpuClock } from "../../../os/process/CpuClock.ts"
import * as CpuWait from "../../../os/process/CpuWait.ts"
import * as Control from "../channel/Control.ts"
import { LoadMeter } from "../guest/LoadMeter.ts"
import { AppData } from "./AppData.ts"
import * as Command from "./Command.ts"
import * as CommandLine from "./CommandLine.ts"
import * as LaunchFile from "./LaunchFile.ts"
import * as Output from "./Output.ts"
import * as PortOwner from "./PortOwner.ts"
import * as Ports from "./Ports.ts"
import * as ProcessGroup from "./ProcessGroup.ts"
import * as StartScript from "./StartScript.ts"
import { type Confinement, type Ending, Supervised, wasKilled } from "./Supervised.ts"
import type * as WorkDirectories from "./WorkDirectories.ts"
import * as WorkerdHost from "./WorkerdHost.ts"

export interface Options extends Control.AppSpec, Omit<Control.Spawn, "app"> {
  /** The path of `ProcessMain`. */
  readonly main: string
  readonly directories: Pick<WorkDirectories.WorkDirectories, "take" | "prepare" | "release">
  readonly sandbox?: Confinement | undefined
  readonly send: (message: Control.ToNode) => void
}

type Exit = Omit<Extract<Control.ToNode, { readonly _tag: "Exit" }>, "_tag" | "id" | "discarded">

/** The delay before making a spare working directory, so that copying does not slow down this instance's startup. */
const PrepareMs = 3000
/** The grace period of an app that did not listen in time, and the time allowed for a process's last messages. */
const BriefMs = 500

export class App {
  /** Resolves once the app's processes and files are gone. */
  readonly done: Promise<void>
  readonly #options: Options
  readonly #output: Output.Output
  readonly #exit = Promise.withResolvers<Exit>()
  readonly #assigned = Promise.withResolvers<void>()
  readonly #stopping = new AbortController()
  #root: string | undefined
  #data: AppData | undefined
  #port = 0
  #group: Supervised | undefined
  #meter: LoadMeter | undefined
  #kind: "entry" | "script" | "command" | "workerd" = "entry"
  /** Accepts the claim of a start script's server, or the requests of workerd. */
  #server: Net.Server | undefined
  /** Resolves once the last message from the process that claimed the instance has been read. */
  #claimClosed: Promise<unknown> | undefined
  #hasTimedOut = false
  #isReady = false
  #exposure: Promise<void> | undefined
  /** Set if the app's files go to a volume when it exits. */
  #bequest: { readonly volume: Mount; readonly resolve: (answer: Control.DataAnswer) => void } | undefined

  constructor(options: Options) {
    this.#options = options
    this.#output = new Output.Output((line) => options.send({ _tag: "Line", id: options.id, line }))
    this.done = this.#run()
  }

  /** Sends SIGTERM to the process group, then SIGKILL after the grace period. */
  stop(): void {
    this.#end("the app was stopped")
  }

  /** Called once the node is ready for the app's output. */
  assign(): void {
    this.#assigned.resolve()
  }

  /** Reports the CPU load of an app that has received `started` calls on its port. */
  measure(started: number): void {
    const { id, send } = this.#options
    this.#meter ??= new LoadMeter({ activeMs: () => this.#group?.cpuMs ?? 0, cpuWait: () => CpuWait.none })
    this.#meter.resume()
    send({ _tag: "Load", id, report: [...this.#meter.report(started, true) ?? []] })
  }

  /** Reports the first data that the app writes outside its volume. Called once the app has started. */
  watchData(): void {
    const { id, send, volume } = this.#options
    void this.#checkExposure() // A child of a Node.js app may have opened the port.
    void this.#data?.awaitUnsaved().then((paths) => {
      if (paths.length === 0) return
      const advice = UnsavedData.advise({ paths, volumes: volume?.paths ?? [] })
      this.#warn(`the app wrote to ${paths.join(", ")}, and will lose that data when it stops or goes idle. ${advice}`)
      send({ _tag: "Unsaved", id, paths })
    })
  }

  async answer(about: Control.DataQuestion): Promise<Control.DataAnswer> {
    if (about._tag === "FindUnsaved") return { paths: await this.#data?.findUnsaved(about.filter) ?? [] }
    if (this.#stopping.signal.aborted) return {}
    return new Promise((resolve) => this.#bequest = { volume: about.volume, resolve })
  }

  #end(message: string, kind: Exit["kind"] = "crashed", exitCode: number | null = null): void {
    this.#exit.resolve({ kind, message, ...exitCode !== null && { exitCode } })
    this.#stopping.abort()
  }

  async #run(): Promise<void> {
    const { directories, id, name, send, source } = this.#options
    await this.#start().catch((error: Error) => this.#end(`failed to set up the app: ${error.message}`))
    const prepare = setTimeout(() => directories.prepare(source, name), PrepareMs)
    const exit = await this.#exit.promise
    if (!this.#isReady) clearTimeout(prepare)
    await this.#terminate()
    this.#output.writer.reportDropped()
    await this.#options.sandbox?.kill()
    const unsaved = await this.#data?.close(this.#bequest?.volume.paths) ?? []
    const discarded = this.#isReady ? unsaved : []
    if (discarded.length > 0) await this.#rescue(discarded)
    send({ _tag: "Exit", id, ...exit, discarded })
    this.#server?.close()
    Ports.release(this.#port)
    if (this.#root !== undefined && await this.#bequeath()) await directories.release(this.#root)
  }

  async #rescue(paths: ReadonlyArray<string>): Promise<void> {
    const { name, unsavedDirectory: root } = this.#options
    const lost = `the data in ${paths.join(", ")} was discarded`
    if (root === undefined) return this.#warn(lost)

    await this.#data?.rescue(root, name, paths).then(
      () =>
        this.#warn(`the next instance lacks the data in ${paths.join(", ")}, which is now in ${Path.join(root, name)}`),
      (cause: unknown) => this.#warn(`${lost}: ${String(cause)}`)
    )
  }

  /** Returns false if the app's directory has the only copy of its data. */
  async #bequeath(): Promise<boolean> {
    if (this.#bequest === undefined) return true
    const { resolve, volume } = this.#bequest
    const failure = await this.#data?.bequeath(volume).catch((cause: unknown) => String(cause))
    resolve(
      failure === undefined ? {} : { error: `${failure}. The files are in ${this.#root} until the node restarts` }
    )
    return failure === undefined
  }

  /** A deploy repeats the warnings of the instance that it starts. */
  readonly #warn = (text: string): void => this.#output.writer.line("warn", warningPrefix + text)

  async #start(): Promise<void> {
    const { directories, env, main, memoryMb, name, source } = this.#options
    const root = this.#root = await directories.take(source, name)
    this.#port = await Ports.reserve()
    const launch = LaunchFile.read(root)
    if (!launch.entry && !launch.script && !launch.command?.length) {
      throw new Error("the app has neither an entry file nor a command")
    }
    const { command, script } = launch
    const cwd = Path.join(root, launch.cwd ?? "")
    this.#data = new AppData({
      root,
      source,
      volume: this.#options.volume,
      sandbox: this.#options.sandbox,
      warn: this.#warn
    })
    this.#options.sandbox?.share(this.#data.shared)
    this.#kind = script !== undefined ? "script" : command !== undefined ? "command" : "entry"
    if (script !== undefined) return this.#startScript(script, root, cwd)
    if (command !== undefined) return this.#startCommand(command, { launch, root, cwd })
    const args = [process.execPath, ...CommandLine.nodeFlags(memoryMb), main, JSON.stringify(this.#processData(root))]
    this.#spawn({ args, cwd, env })
  }

  #processData(root: string): Control.ProcessData {
    const { graceMs, isDev, listenMs, path, sandbox } = this.#options
    const isSandboxed = sandbox !== undefined
    return { root, path, port: this.#port, listenMs, graceMs, deadline: Date.now() + listenMs, isSandboxed, isDev }
  }

  /** Waits until the node is ready for the app's output. */
  async #awaitNode(): Promise<void> {
    this.#options.send({ _tag: "Prepared", id: this.#options.id })
    await Promise.race([this.#assigned.promise, this.#exit.promise])
  }

  async #startScript(command: string, root: string, cwd: string): Promise<void> {
    const { env, memoryMb, variables } = this.#options
    const claimed = new AbortController()
    const claimPath = this.#serverPath
    const claims = this.#server = await StartScript.acceptClaim(claimPath, (socket) => {
      claimed.abort()
      this.#claimClosed = once(socket, "close").catch(() => {})
      Output.readMessages(socket, (message) => this.#receive(message))
    })
    await this.#awaitNode()
    this.#spawn(StartScript.prepare(
      { root, cwd, command, memoryMb, env: { ...variables, NODE_OPTIONS: "", ...env } },
      { ...this.#processData(root), claimPath }
    ))
    const host = await this.#awaitPort(AbortSignal.any([claimed.signal, this.#stopping.signal]))
    await nextTurn() // A Node.js process sends its claim before it opens the port.
    if (host === undefined || claimed.signal.aborted) return
    claims.close()
    await this.#announce(host)
  }

  async #startCommand(
    command: Command.Command,
    { cwd, launch, root }: { readonly launch: Launch; readonly root: string; readonly cwd: string }
  ): Promise<void> {
    const variables = launch.isWorkerd === true ? await this.#hostWorkerd() : this.#options.variables
    const defaults = { HOME: CommandLine.homeOr(root), HOST: Ports.loopback, PYTHONUNBUFFERED: "1" }
    const bins = (launch.path ?? []).map((directory) => Path.join(root, directory))
    const PATH = [...bins, variables["PATH"] ?? process.env["PATH"]].join(":")
    const env = { ...defaults, ...variables, PATH, PORT: String(this.#port) }
    await this.#awaitNode()
    this.#spawn({ args: Command.argumentsOf(command, env), cwd, env })
    const host = await this.#awaitPort(this.#stopping.signal)
    if (host !== undefined) await this.#announce(host)
  }

  /** Returns the environment of workerd. */
  async #hostWorkerd(): Promise<Options["variables"]> {
    const { variables, volume } = this.#options
    if (volume === undefined) throw new Error("a Worker on workerd needs a volume")
    this.#kind = "workerd"
    this.#server = await WorkerdHost.serve(this.#serverPath, volume.root)
    return WorkerdHost.environmentOf(variables, this.#serverPath)
  }

  get #serverPath(): string {
    return this.#options.path.replace(/s$/, "c")
  }

  async #awaitPort(signal: AbortSignal): Promise<string | undefined> {
    const { listenMs } = this.#options
    // The node limits the wait for a core, and reports a shortage as its own failure.
    const meter = CpuWait.makeMeter(() => CpuWait.threadsOf(this.#group?.pid))
    const cancelTimer = new CpuClock(Clock.system, meter, 2 * Lifecycle.maxCpuWaitMs).setTimer(listenMs, () => {
      this.#hasTimedOut = true
      this.#end(this.#kind === "workerd" ? WorkerdHost.explainTimeout(listenMs) : Command.explainTimeout(listenMs))
    })
    return Ports.waitUntilOpen(this.#port, signal).finally(cancelTimer)
  }

  async #announce(host: string): Promise<void> {
    const { id, sandbox, send } = this.#options
    const leader = this.#group?.pid
    // Without a sandbox, a command may have another program open the port, as `docker run` does.
    if (sandbox !== undefined) await PortOwner.verify(this.#port, leader ? ProcessGroup.membersOf(leader, 0) : [])
    this.#isReady = true
    Ports.checkProtocol(host, this.#port, this.#warn)
    await this.#checkExposure()
    if (!this.#stopping.signal.aborted) send({ _tag: "Listening", id, host, port: this.#port })
  }

  #checkExposure(): Promise<void> {
    const { id, send } = this.#options
    this.#exposure ??= Ports.isExposed(this.#port).then((isExposed) => {
      if (!isExposed) return
      this.#warn(exposed)
      send({ _tag: "Exposed", id })
    })
    return this.#exposure
  }

  #spawn({ args, cwd, env }: CommandLine.Prepared): void {
    if (this.#stopping.signal.aborted) return
    const { id, memoryMb, nice, send } = this.#options
    const group = this.#group = new Supervised({
      args,
      cwd,
      env: { PATH: process.env["PATH"], ...this.#data?.environment(env) ?? env },
      memoryMb,
      nice,
      warn: this.#warn,
      sandbox: this.#options.sandbox,
      isNode: this.#kind === "entry" || this.#kind === "script",
      hasMessagePipe: this.#kind === "entry",
      onMemory: (mb) => send({ _tag: "Memory", id, mb })
    })
    void group.ended.then((ending) => this.#onEnded(ending))
    if (group.pid === undefined) return
    send({ _tag: "Group", id, pid: group.pid })
    this.#data?.track(group.pid)
    if (this.#kind === "workerd") this.#output.followWorkerd(group.child)
    else this.#output.follow(group.child)
    const messages = group.child.stdio[Control.messageDescriptor]
    if (messages instanceof Readable) Output.readMessages(messages, (message) => this.#receive(message))
  }

  #receive(value: unknown): void {
    const { id, send } = this.#options
    const message = Control.parse(value)
    if (message === undefined || message._tag === "Graceful") return
    if (message._tag === "Child") return this.#group?.track(message)
    this.#isReady = true
    send({ ...message, id })
  }

  #onEnded(ending: Ending): void {
    const { code, kind, message } = ending
    if (wasKilled(ending)) this.#exit.resolve({ kind: "crashed", message, wasKilled: true })
    const { isOutOfMemory, lastError } = this.#output
    if (kind === "out-of-memory") return this.#end(message, kind)
    if (isOutOfMemory) return this.#end("the JavaScript heap reached its size limit", "out-of-memory")
    if (kind === "not-started") return this.#end(message)
    if (this.#isReady) return this.#end(message, "crashed", code)
    if (this.#kind === "workerd") return this.#end(message, "crashed", code)
    this.#end(`${message}: ${this.#kind === "entry" ? lastError : Command.explainEarlyExit(code)}`, "crashed", code)
  }

  async #terminate(): Promise<void> {
    const graceMs = this.#hasTimedOut ? BriefMs : this.#options.graceMs
    if (this.#kind === "workerd" && this.#isReady) {
      const { tasksMs = 0 } = this.#options
      const isDone = await WorkerdHost.awaitTasks(this.#port, { graceMs, withinMs: Math.max(graceMs, tasksMs) })
      if (!isDone) this.#output.writer.line("warn", "cut off waitUntil tasks that took longer than a call may")
    }
    if (
      await this.#group?.stop(Math.max(graceMs, this.#kind === "workerd" ? BriefMs : 0)) === "killed" &&
      !this.#hasTimedOut
    ) {
      const text = `the app was killed because it was still running ${graceMs / 1000} s after SIGTERM`
      this.#output.writer.line("warn", `${text}; raise --shutdown-grace to give it more time`)
    }
    await Promise.race([this.#claimClosed, sleep(BriefMs)])
  }
}

const exposed = "the app listens on all network interfaces, so other machines can bypass the gateway; " +
  "make it listen on $HOST (127.0.0.1)"
