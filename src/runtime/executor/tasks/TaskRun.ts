/** Runs one task in the supervisor, from creating its working directory to removing it.
 *
 * Invariants: F2 (the command's process group ends with the task), M5 (each pipe has at most one unacknowledged chunk,
 * so a slow reader slows down only this command, and log lines are rate-limited). */
import { constants } from "node:os"
import * as Path from "node:path"
import { PassThrough, type Readable, type Writable } from "node:stream"
import { setTimeout as sleep } from "node:timers/promises"
import * as TaskLink from "../../../contract/protocol/TaskLink.ts"
import * as UnsavedData from "../../../contract/UnsavedData.ts"
import * as Pipes from "../../../os/process/Pipes.ts"
import type * as Control from "../channel/Control.ts"
import { AppData } from "../process/AppData.ts"
import * as CommandLine from "../process/CommandLine.ts"
import * as LaunchFile from "../process/LaunchFile.ts"
import { Output } from "../process/Output.ts"
import * as ProcessGroup from "../process/ProcessGroup.ts"
import { type Confinement, type Ending, Supervised, wasKilled } from "../process/Supervised.ts"
import { WorkDirectories } from "../process/WorkDirectories.ts"
import type { Profile } from "../sandbox/Sandbox.ts"
import * as Terminal from "./Terminal.ts"

type Stream = TaskLink.Output["stream"]

/** The grace period after the node has died. It is short, because another node is about to take over the work. */
const orphanGraceMs = 1000
/** How long to wait for more output after the task has ended. A process that has left the group can keep a pipe open. */
const flushMs = 1000
const tickMs = 200

export class TaskRun {
  /** Resolves once the task's processes and files are gone. */
  readonly done: Promise<void>
  readonly #spec: Control.Run
  readonly #send: (message: Control.ToNode) => void
  readonly #acknowledge = new Map<Stream, () => void>()
  readonly #output = new Output((line) => this.#send({ _tag: "Line", id: this.#spec.id, line }))
  /** Why the task is being stopped. */
  #reason: TaskLink.Exit | undefined
  #group: Supervised | undefined
  #stdin: Writable | null | undefined
  #inputBytes = 0
  #wasKilled = false

  constructor(spec: Control.Run, profile: Profile | undefined, send: (message: Control.ToNode) => void) {
    this.#spec = spec
    this.#send = send
    this.done = this.#run(profile)
      .catch(toFailure)
      .then((exit) => send({ _tag: "Finished", id: spec.id, exit, wasKilled: this.#wasKilled }))
  }

  stop(reason = TaskLink.stopped): void {
    this.#reason ??= reason
    void this.#group?.stop(this.#spec.graceMs)
  }

  /** Stops the task because the node is gone. */
  abandon(): void {
    this.stop()
    setTimeout(() => this.#group?.pid && ProcessGroup.signal(this.#group.pid, "SIGKILL"), orphanGraceMs)
  }

  acknowledge(stream: Stream): void {
    this.#acknowledge.get(stream)?.()
  }

  write(data: Buffer): void {
    const stdin = this.#stdin
    const size = this.#spec.isTerminal === true ? TaskLink.readResize(data.toString("latin1", 0, 32)) : undefined
    const written = (error?: Error | null) => {
      if (!error) this.#inputBytes += data.length
      this.#send({ _tag: "Written", id: this.#spec.id, isOpen: !error })
    }
    if (stdin?.writable !== true || this.#group?.pid === undefined) written(new Error("closed"))
    else if (size !== undefined) void Terminal.resize(this.#group.pid, size).then(() => written())
    else if (data.length === 0) stdin.end(written)
    else stdin.write(data, written)
  }

  readonly #warn = (text: string): void => this.#output.writer.line("warn", text)

  async #run(profile: Profile | undefined): Promise<TaskLink.Exit> {
    const directories = new WorkDirectories()
    // An overlay would lose its files, because the cache keeps a version only while it has instances.
    const sandbox = profile &&
      new (await import("../sandbox/AppSandbox.ts")).AppSandbox({ ...profile, hasOverlay: false }, directories)
    const root = await (sandbox ?? directories).take(this.#spec.source, this.#spec.name)
    try {
      const { isStreamed, source, volume } = this.#spec
      const warn = this.#warn
      const data = new AppData({ root, source, volume, sandbox, warn })
      sandbox?.share(data.shared)
      const explain = (paths: ReadonlyArray<string>): string => {
        const list = paths.join(", ")
        return `the command wrote to ${list} in its own copy of the app, which is deleted when the command ends. ` +
          UnsavedData.advise({ paths, volumes: volume?.paths ?? [] })
      }
      // A background process may run for months.
      if (!isStreamed) void data.awaitUnsaved().then((paths) => paths.length > 0 && warn(explain(paths)))
      const exit = this.#reason ?? await this.#supervise(root, sandbox, data).catch(toFailure)
      await sandbox?.kill()
      const paths = await data.close()
      if (paths.length === 0) return exit
      warn(explain(paths))
      return { ...exit, warning: [exit.warning, explain(paths)].filter(Boolean).join("; also, ") }
    } finally {
      await directories.close() // Otherwise, the copy would be kept as a spare.
      await (sandbox ?? directories).release(root)
    }
  }

  async #supervise(root: string, sandbox: Confinement | undefined, data: AppData): Promise<TaskLink.Exit> {
    const { env, id, memoryMb, nice, timeoutMs } = this.#spec
    const { command: own, entry, script } = LaunchFile.read(root)
    const command = this.#spec.command ?? script ?? own ?? (entry && ["node", Path.join(root, entry)])
    if (!command) return TaskLink.failed("could not start: the app has no start command")
    const prepared = CommandLine.prepare({ root, command, env, memoryMb })
    const hasInput = this.#spec.input !== undefined
    const input = hasInput ? Pipes.openInput() : undefined
    const group = this.#group = new Supervised({
      ...prepared,
      env: data.environment(prepared.env),
      memoryMb,
      nice,
      warn: this.#warn,
      sandbox,
      stdin: hasInput ? input?.reader ?? "pipe" : undefined,
      onMemory: (mb) => this.#send({ _tag: "Memory", id, mb })
    })
    this.#stdin = input?.writer.on("error", () => {}) ?? group.child.stdin // The write's callback gets the error.
    if (group.pid !== undefined) this.#send({ _tag: "Group", id, pid: group.pid })
    if (group.pid !== undefined) data.track(group.pid)
    const timer = timeoutMs === undefined ? undefined : setTimeout(
      () => this.stop({ kind: "timeout", code: 124, message: `did not finish within ${timeoutMs / 1000} s` }),
      timeoutMs
    )
    const relayed = this.#relay(group)
    const ending = await group.ended
    clearTimeout(timer)
    this.#group = undefined
    this.#wasKilled = this.#reason === undefined && wasKilled(ending)
    const exit = this.#reason ?? { ...toExit(ending, memoryMb), ...warnAboutDaemons(ending) }
    if (exit.warning !== undefined) this.#warn(exit.warning)
    const inputRead = Math.max(0, this.#inputBytes - (input?.close() ?? 0))
    await relayed
    return hasInput ? { ...exit, inputRead } : exit
  }

  async #relay(group: Supervised): Promise<void> {
    const { id, isStreamed, label } = this.#spec
    const logs = { stdout: new PassThrough(), stderr: new PassThrough() }
    const output = this.#output
    output.follow(logs)
    await Promise.all((["stdout", "stderr"] as const).map(async (stream) => {
      await this.#read(group, stream, async (data) => {
        if (label !== undefined) await new Promise((written) => logs[stream].write(data, written))
        if (!isStreamed) return
        this.#send({ _tag: "Output", id, stream, base64: data.toString("base64") })
        await new Promise<void>((read) => this.#acknowledge.set(stream, read))
      }).catch(() => output.writer.line("warn", `stopped reading ${stream}, which was open after the command ended`))
      await new Promise((flushed) => logs[stream].end().once("end", flushed))
    }))
  }

  /** Passes a pipe's data to `use`. Unless the task was stopped, time spent in `use` does not count toward `flushMs`, so
   * a slow reader loses nothing. */
  async #read(group: Supervised, stream: Stream, use: (data: Buffer) => Promise<void>): Promise<void> {
    const pipe: Readable | null = group.child[stream]
    if (!pipe) return
    let isBusy = false
    let isDone = false
    void group.ended.then(async () => {
      for (let waitedMs = 0; waitedMs < flushMs; waitedMs += isBusy && this.#reason === undefined ? 0 : tickMs) {
        await sleep(tickMs)
        if (isDone) return
      }
      pipe.destroy()
      this.acknowledge(stream)
    })
    for await (const data of pipe) {
      isBusy = true
      await use(data)
      isBusy = false
    }
    isDone = true
  }
}

const toFailure = (error: Error): TaskLink.Exit => TaskLink.failed(`could not start: ${error.message}`)

const warnAboutDaemons = ({ daemons = 0 }: Ending): Pick<TaskLink.Exit, "warning"> =>
  daemons === 0 ? {} : {
    warning: `ended ${daemons} detached ${daemons === 1 ? "process" : "processes"} that the command left running; ` +
      "make the command wait for them, or run them as a background process"
  }

const toExit = ({ code, kind, message, signal }: Ending, memoryMb: number): TaskLink.Exit => {
  if (kind === "not-started") return TaskLink.failed(`could not start: ${message}`)
  if (kind === "out-of-memory") {
    return { kind: "failed", code: 137, message: `exceeded its memory limit of ${memoryMb} MiB` }
  }
  return signal === null
    ? { kind, code: code ?? 1, message: `exited with code ${code}` }
    : { kind, code: 128 + constants.signals[signal], message: `was killed by ${signal}` }
}
