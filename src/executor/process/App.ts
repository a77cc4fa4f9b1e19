/** Supervises one instance in the process runtime, from creating its working directory to removing it.
 *
 * A Node.js app serves the gateway's connection itself (see `ProcessMain`). For an app that runs a custom `command`,
 * the supervisor serves that connection and proxies calls to the app's port. Invariants: F2 (the process group never
 * outlives the instance). */
import { spawn } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import { Readable } from "node:stream"
import { setTimeout as sleep } from "node:timers/promises"
import * as SystemError from "../../os/SystemError.ts"
import * as Control from "../Control.ts"
import type { Handler } from "../Handler.ts"
import type { InstanceServer } from "../InstanceServer.ts"
import * as MemoryWatch from "../MemoryWatch.ts"
import * as Priority from "../Priority.ts"
import * as Command from "./Command.ts"
import * as LaunchFile from "./LaunchFile.ts"
import * as Output from "./Output.ts"
import * as Ports from "./Ports.ts"
import * as ProcessGroup from "./ProcessGroup.ts"
import * as WorkDirectories from "./WorkDirectories.ts"

export interface Options extends Control.AppSpec, Omit<Control.Spawn, "app"> {
  /** The path of `ProcessMain`. */
  readonly main: string
  readonly directories: WorkDirectories.WorkDirectories
  readonly send: (message: Control.ToAgent) => void
}

type Exit = Pick<Extract<Control.ToAgent, { readonly _tag: "Exit" }>, "kind" | "message">

const MiB = 1024 * 1024
const WatchMs = 200
const ExitPollMs = 50
/** How long to wait for remaining output. The wait needs a limit, because a process that has left the process group can
 * keep the pipes open. */
const FlushMs = 500
/** The delay before making a spare working directory, so that copying does not slow down this instance's startup. */
const PrepareMs = 3000

export class App {
  /** Resolves once the app's processes and files are gone. */
  readonly done: Promise<void>
  readonly #options: Options
  readonly #output: Output.Output
  readonly #exit = Promise.withResolvers<Exit>()
  readonly #stopping = new AbortController()
  /** The children of a Node.js app, which may lead process groups of their own. */
  readonly #children = new Set<number>()
  #root: string | undefined
  #port = 0
  #process: { readonly pid: number; readonly exited: Promise<unknown>; readonly closed: Promise<unknown> } | undefined
  #server: InstanceServer | undefined
  #isReady = false

  constructor(options: Options) {
    this.#options = options
    this.#output = new Output.Output((line) => options.send({ _tag: "Line", id: options.id, line }))
    this.done = this.#run()
  }

  /** Sends SIGTERM to the process group, then SIGKILL after the grace period. */
  stop(): void {
    this.#end("the app was stopped")
  }

  #end(message: string, kind: Exit["kind"] = "crashed"): void {
    this.#exit.resolve({ kind, message })
    this.#stopping.abort()
  }

  async #run(): Promise<void> {
    const { directories, id, send, source } = this.#options
    await this.#start().catch((error: Error) => this.#end(`failed to set up the app: ${error.message}`))
    const prepare = setTimeout(() => directories.prepare(source), PrepareMs)
    const exit = await this.#exit.promise
    if (!this.#isReady) clearTimeout(prepare)
    await this.#terminate()
    this.#output.writer.reportDropped()
    send({ _tag: "Exit", id, ...exit })
    this.#server?.close()
    Ports.release(this.#port)
    if (this.#root !== undefined) await WorkDirectories.remove(this.#root)
  }

  async #start(): Promise<void> {
    const { directories, env, id, listenMs, main, memoryMb, path, send, source } = this.#options
    const root = this.#root = await directories.take(source)
    const port = this.#port = await Ports.reserve()
    const { command, cwd = "" } = LaunchFile.read(root)
    const directory = Path.join(root, cwd)
    if (command === undefined) {
      const data: Control.ProcessData = { root, path, port, listenMs }
      return this.#spawn([process.execPath, ...nodeFlags(memoryMb), main, JSON.stringify(data)], directory, env)
    }
    const { InstanceServer } = await import("../InstanceServer.ts")
    this.#server = new InstanceServer({
      load: (head) => this.#startCommand(command, directory, head),
      hasBackgroundWork: () => false,
      busyMs: () => this.#process === undefined ? 0 : ProcessGroup.cpuMs(this.#process.pid),
      onClose: () => this.stop()
    })
    await this.#server.listen(path)
    send({ _tag: "Ready", id })
  }

  async #startCommand(command: Command.Command, directory: string, head: Control.StartHead): Promise<Handler> {
    const { listenMs } = this.#options
    const port = this.#port
    const env = { HOST: Ports.loopback, PYTHONUNBUFFERED: "1", ...head.env, PORT: String(port) }
    this.#spawn(Command.argumentsOf(command, env), directory, env)
    const timer = setTimeout(() =>
      this.#end(
        `the command did not listen on $PORT within ${Math.round(listenMs / 1000)} s. ` +
          "Make the server listen on the address in the HOST and PORT environment variables"
      ), listenMs)
    const Proxy = await import("../adapters/Proxy.ts")
    const host = await Ports.waitUntilOpen(port, this.#stopping.signal)
    clearTimeout(timer)
    if (host === undefined) {
      await this.done // The exit message reports the cause, after the app's last log lines.
      throw new Error("the app has exited")
    }
    this.#isReady = true
    if (await Ports.isExposed(port)) this.#output.writer.line("warn", exposed)
    return Proxy.make({ host, port, onUnresponsive: (cause) => this.#end(cause) })
  }

  #spawn([program = "", ...args]: ReadonlyArray<string>, cwd: string, env: Control.AppSpec["env"]): void {
    if (this.#stopping.signal.aborted) return
    const { id, nice, send } = this.#options
    const child = spawn(program, args, {
      cwd,
      env: { PATH: process.env["PATH"], ...env },
      stdio: ["ignore", "pipe", "pipe", this.#server === undefined ? "pipe" : "ignore"],
      detached: true
    })
    child.on("error", (error) => this.#end(Command.explainSpawnError(program, SystemError.codeOf(error))))
    const { pid } = child
    if (pid === undefined) return
    send({ _tag: "Group", id, pid })
    Priority.lower(nice, pid)
    this.#output.follow(child)
    const messages = child.stdio[Control.messageDescriptor]
    if (messages instanceof Readable) Output.readMessages(messages, (message) => this.#receive(message))
    const exited = new Promise((resolve) => child.once("exit", resolve))
    const closed = new Promise((resolve) => child.once("close", resolve))
    this.#process = { pid, exited, closed }
    void exited.then(() => this.#onExit(pid, child.exitCode, child.signalCode))
    void this.#watchMemory(pid)
  }

  #receive(value: unknown): void {
    const { id, send } = this.#options
    const message = Control.parse(value)
    if (message === undefined || message._tag === "Graceful") return
    if (message._tag === "Child") return Control.trackChild(this.#children, message)
    this.#isReady = true
    send({ ...message, id })
  }

  async #onExit(pid: number, code: number | null, signal: string | null): Promise<void> {
    if (this.#stopping.signal.aborted) return
    await this.#kill(pid)
    const { isOutOfMemory, lastError } = this.#output
    if (isOutOfMemory) return this.#end("the JavaScript heap reached its size limit", "out-of-memory")
    const status = signal === null ? `it exited with code ${code}` : `it was killed by ${signal}`
    if (this.#isReady) return this.#end(status)
    this.#end(`${status}: ${this.#server === undefined ? lastError : Command.explainEarlyExit(code)}`)
  }

  async #watchMemory(pid: number): Promise<void> {
    const watch = MemoryWatch.make(this.#options.memoryMb * MiB)
    const overhead = this.#server === undefined ? nodeOverhead : 0
    for (await sleep(WatchMs); !this.#stopping.signal.aborted; await sleep(WatchMs)) {
      const message = MemoryWatch.recordSample(watch, 0, await ProcessGroup.memoryBytes(pid, watch.limit) - overhead)
      if (message === undefined) continue
      this.#end(message, "out-of-memory")
      ProcessGroup.signal(pid, "SIGKILL")
    }
  }

  async #terminate(): Promise<void> {
    if (this.#process === undefined) return
    const { exited, pid } = this.#process
    const deadline = performance.now() + this.#options.graceMs
    ProcessGroup.signal(pid, "SIGTERM")
    await Promise.race([exited, sleep(this.#options.graceMs)])
    // If the main process is a shell, it exits immediately, while the server that it started may still be cleaning up.
    while (performance.now() < deadline && ProcessGroup.isRunning(pid)) await sleep(ExitPollMs)
    if (ProcessGroup.isRunning(pid)) {
      this.#output.writer.line(
        "warn",
        `the app was killed because it was still running ${this.#options.graceMs / 1000} s after SIGTERM`
      )
    }
    await this.#kill(pid)
  }

  /** Kills all of the app's processes and reads their remaining output. */
  async #kill(pid: number): Promise<void> {
    for (const leader of [pid, ...this.#children]) ProcessGroup.signal(leader, "SIGKILL")
    await Promise.race([this.#process?.closed, sleep(FlushMs)])
  }
}

/** The baseline memory use of Node.js. As in the worker runtime, it does not count toward the limit. */
const nodeOverhead = 64 * MiB

const nodeFlags = (memoryMb: number): ReadonlyArray<string> => [
  // Without this flag, the warning would be logged as an error on every start. Its advice is also misleading, because
  // it names a temporary copy of package.json.
  "--disable-warning=MODULE_TYPELESS_PACKAGE_JSON",
  `--max-old-space-size=${memoryMb + MemoryWatch.heapSlack / MiB}`,
  // V8's default young generation size depends on the machine, and can exceed a small memory limit.
  `--max-semi-space-size=${memoryMb < 512 ? 16 : 64}`
]

const exposed = "the app listens on all network interfaces, so other machines can bypass the gateway; " +
  "make it listen on $HOST (127.0.0.1)"
