/** Supervises one instance in the process runtime, from creating its working directory to removing it.
 *
 * A Node.js app serves the gateway's connection itself (see `ProcessMain`). For an app that runs a custom `command`,
 * the supervisor serves that connection and proxies calls to the app's port. Invariants: F2 (the process group never
 * outlives the instance). */
import * as Path from "node:path"
import process from "node:process"
import { Readable } from "node:stream"
import * as Control from "../Control.ts"
import type { Handler } from "../Handler.ts"
import type { InstanceServer } from "../InstanceServer.ts"
import * as Command from "./Command.ts"
import * as CommandLine from "./CommandLine.ts"
import * as LaunchFile from "./LaunchFile.ts"
import * as Output from "./Output.ts"
import * as Ports from "./Ports.ts"
import { type Ending, Supervised } from "./Supervised.ts"
import * as WorkDirectories from "./WorkDirectories.ts"

export interface Options extends Control.AppSpec, Omit<Control.Spawn, "app"> {
  /** The path of `ProcessMain`. */
  readonly main: string
  readonly directories: WorkDirectories.WorkDirectories
  readonly send: (message: Control.ToAgent) => void
}

type Exit = Pick<Extract<Control.ToAgent, { readonly _tag: "Exit" }>, "kind" | "message">

/** The delay before making a spare working directory, so that copying does not slow down this instance's startup. */
const PrepareMs = 3000

export class App {
  /** Resolves once the app's processes and files are gone. */
  readonly done: Promise<void>
  readonly #options: Options
  readonly #output: Output.Output
  readonly #exit = Promise.withResolvers<Exit>()
  readonly #stopping = new AbortController()
  #root: string | undefined
  #port = 0
  #group: Supervised | undefined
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
      return this.#spawn(
        [process.execPath, ...CommandLine.nodeFlags(memoryMb), main, JSON.stringify(data)],
        directory,
        env
      )
    }
    const { InstanceServer } = await import("../InstanceServer.ts")
    this.#server = new InstanceServer({
      load: (head) => this.#startCommand(command, directory, head),
      hasBackgroundWork: () => false,
      busyMs: () => this.#group?.cpuMs ?? 0,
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

  #spawn(args: ReadonlyArray<string>, cwd: string, env: Control.AppSpec["env"]): void {
    if (this.#stopping.signal.aborted) return
    const { id, memoryMb, nice, send } = this.#options
    const isNode = this.#server === undefined
    const group = this.#group = new Supervised({
      args,
      cwd,
      env: { PATH: process.env["PATH"], ...env },
      memoryMb,
      nice,
      isNode,
      hasMessagePipe: isNode
    })
    void group.ended.then((ending) => this.#onEnded(ending))
    if (group.pid === undefined) return
    send({ _tag: "Group", id, pid: group.pid })
    this.#output.follow(group.child)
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

  #onEnded({ code, kind, message }: Ending): void {
    const { isOutOfMemory, lastError } = this.#output
    if (kind === "out-of-memory") return this.#end(message, kind)
    if (isOutOfMemory) return this.#end("the JavaScript heap reached its size limit", "out-of-memory")
    if (this.#isReady || kind === "not-started") return this.#end(message)
    this.#end(`${message}: ${this.#server === undefined ? lastError : Command.explainEarlyExit(code)}`)
  }

  async #terminate(): Promise<void> {
    const { graceMs } = this.#options
    if (await this.#group?.stop(graceMs) !== "killed") return
    this.#output.writer.line(
      "warn",
      `the app was killed because it was still running ${graceMs / 1000} s after SIGTERM`
    )
  }
}

const exposed = "the app listens on all network interfaces, so other machines can bypass the gateway; " +
  "make it listen on $HOST (127.0.0.1)"
