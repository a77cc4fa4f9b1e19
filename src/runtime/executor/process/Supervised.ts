/** Runs a program in its own process group, and enforces the memory limit and CPU priority of all that it starts.
 *
 * Invariants: F2 (no process of the group is left once `ended` or `stop` has resolved). */
import { type ChildProcess, spawn } from "node:child_process"
import { setTimeout as sleep } from "node:timers/promises"
import * as Clock from "../../../os/Clock.ts"
import * as Memory from "../../../os/process/Memory.ts"
import * as Pipes from "../../../os/process/Pipes.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as Control from "../channel/Control.ts"
import * as Autogroup from "../host/Autogroup.ts"
import * as MemoryWatch from "../host/MemoryWatch.ts"
import * as Priority from "../host/Priority.ts"
import type { Sandbox } from "../sandbox/Sandbox.ts"
import * as Command from "./Command.ts"
import * as ProcessGroup from "./ProcessGroup.ts"

export type Confinement = Pick<Sandbox, "spawn" | "share" | "link" | "temporary" | "kill" | "isOutOfMemory">

export interface Options {
  /** The program and its arguments. */
  readonly args: ReadonlyArray<string>
  readonly cwd: string
  readonly env: Readonly<Record<string, string | undefined>>
  readonly memoryMb: number
  readonly nice: number
  /** Whether to exempt the baseline memory use of Node.js from the limit. Default: true. */
  readonly isNode?: boolean
  /** Whether to open a pipe at `Control.messageDescriptor`. */
  readonly hasMessagePipe?: boolean
  /** The `stdio` entry for standard input, which is empty by default. */
  readonly stdin?: number | "pipe" | undefined
  readonly sandbox?: Confinement | undefined
  readonly warn: Autogroup.Warn
  /** Called when the group's memory use has changed. */
  readonly onMemory?: (mb: number) => void
}

export interface Ending {
  readonly kind: "exited" | "out-of-memory" | "not-started"
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  /** A description such as "it exited with code 1". */
  readonly message: string
  /** The number of daemons, in sessions of their own, that were killed because the leader had exited. */
  readonly daemons?: number
}

const MiB = 1024 * 1024
/** The baseline memory use of Node.js. As in the worker runtime, it does not count toward the limit. */
const nodeOverhead = 64 * MiB
const WatchMs = 200
/** How long a new group is expected to keep creating processes. */
const YoungMs = 2000
const ExitPollMs = 50
/** How long to wait for remaining output. The wait needs a limit, because a process that has left the process group can
 * keep the pipes open. */
const FlushMs = 500

/** A shell or a sandbox reports SIGKILL as an exit code. */
export const wasKilled = ({ code, kind, signal }: Ending): boolean =>
  kind === "exited" && (signal === "SIGKILL" || code === 137)

export class Supervised {
  /** The group's leader. The caller must read its `stdout` and `stderr`. */
  readonly child: ChildProcess
  readonly pid: number | undefined
  /** Resolves once the leader has exited, the rest of the group has been killed, and the output has been read. */
  readonly ended: Promise<Ending>
  /** Descendants that may lead process groups of their own. */
  readonly #children = new Set<number>()
  readonly #sandbox: Confinement | undefined
  /** The session that each member had when its priority was lowered. */
  #lowered = new Map<number, number | undefined>()
  #stopping: Promise<"exited" | "killed"> | undefined
  #memoryError: string | undefined
  #isRunning = true

  constructor(options: Options) {
    const { args: [program = "", ...args], cwd, env, hasMessagePipe, nice, warn } = options
    this.#sandbox = options.sandbox
    const child = this.child = Pipes.attach((stdout, stderr) => {
      const stdio = [
        options.stdin ?? "ignore",
        stdout,
        stderr,
        hasMessagePipe === true ? "pipe" : "ignore"
      ] as const
      return options.sandbox?.spawn({ ...options, stdio }) ??
        spawn(program, args, { cwd, env, stdio: [...stdio], detached: true })
    })
    child.stdin?.on("error", () => {}) // The callback of the write receives it too.
    const pid = this.pid = child.pid
    const failed = new Promise<Ending>((resolve) =>
      child.on("error", (error) => {
        const message = Command.explainSpawnError(program, SystemError.codeOf(error))
        resolve({ kind: "not-started", code: null, signal: null, message })
      })
    )
    this.ended = pid === undefined ? failed : this.#supervise(pid)
    if (pid === undefined) return
    if (options.sandbox === undefined) ProcessGroup.follow(pid, env)
    Priority.lower(nice, pid)
    Autogroup.lower(pid, nice, warn)
    Memory.preferToKill(pid, 1000)
    void this.#watch(pid, options)
  }

  get cpuMs(): number {
    return this.pid === undefined ? 0 : ProcessGroup.cpuMs(this.pid)
  }

  /** Records a descendant, so that it is killed even if it has left the group. A sandbox kills all of its processes
   * anyway, and the IDs that it reports would name unrelated processes outside. */
  track(child: { readonly pid: number; readonly runs: boolean }): void {
    if (this.#sandbox === undefined) Control.trackChild(this.#children, child)
  }

  /** Sends SIGTERM to the group, then SIGKILL after `graceMs`. Resolves to `killed` if SIGKILL was needed. */
  async stop(graceMs: number): Promise<"exited" | "killed"> {
    if (this.pid !== undefined && this.#isRunning) this.#stopping ??= this.#terminate(this.pid, graceMs)
    await this.ended
    return this.#stopping ?? "exited"
  }

  async #terminate(pid: number, graceMs: number): Promise<"exited" | "killed"> {
    const deadline = performance.now() + graceMs
    const exited = new Promise((resolve) => this.child.once("exit", resolve))
    ProcessGroup.signal(pid, "SIGTERM")
    await Promise.race([exited, sleep(graceMs, undefined, { ref: false })])
    // If the leader is a shell, it exits immediately, while the server that it started may still be cleaning up.
    const hasExited = await Clock.poll(Clock.system, () => !ProcessGroup.isRunning(pid), {
      everyMs: ExitPollMs,
      withinMs: deadline - performance.now()
    })
    ProcessGroup.signal(pid, "SIGKILL")
    return hasExited ? "exited" : "killed"
  }

  async #supervise(pid: number): Promise<Ending> {
    const closed = Pipes.whenClosed(this.child)
    await new Promise((resolve) => this.child.once("exit", resolve))
    this.#isRunning = false
    await this.#stopping
    // A sandbox has ended its processes by now.
    const members = this.#sandbox === undefined ? ProcessGroup.membersOf(pid, 0) : []
    const daemons = members.filter((member) => ProcessGroup.sessionOf(member) !== pid).length
    for (const leader of [pid, ...this.#children]) ProcessGroup.signal(leader, "SIGKILL")
    ProcessGroup.killTree(pid)
    await Promise.race([Promise.all([closed, this.#sandbox?.kill()]), sleep(FlushMs)])
    if (this.#sandbox?.isOutOfMemory === true) this.#memoryError ??= "the kernel enforced its memory limit"
    const { exitCode: code, signalCode: signal } = this.child
    if (this.#memoryError !== undefined) return { kind: "out-of-memory", code, signal, message: this.#memoryError }
    const message = signal === null ? `it exited with code ${code}` : `it was killed by ${signal}`
    return { kind: "exited", code, signal, message, daemons }
  }

  /** Covers the members that did not inherit the leader's priority: those that have started a session, as `script` does
   * for a terminal, and the threads and processes that were created before the leader was lowered. */
  #lowerMembers(leader: number, { nice, warn }: Options): void {
    const members = new Map(ProcessGroup.membersOf(leader).map((pid) => [pid, ProcessGroup.sessionOf(pid)]))
    for (const [pid, session] of members) {
      if (this.#lowered.get(pid) === session) continue
      Priority.lowerThreads(nice, pid)
      if (session !== leader) Autogroup.lower(pid, nice, warn)
    }
    this.#lowered = members
  }

  async #watch(pid: number, options: Options): Promise<void> {
    const { isNode = true, memoryMb, onMemory } = options
    const watch = MemoryWatch.make(memoryMb * MiB)
    const began = performance.now()
    const sharing = ProcessGroup.makeSharing()
    for (await sleep(WatchMs); this.#isRunning && this.#stopping === undefined; await sleep(WatchMs)) {
      if (performance.now() - began < YoungMs) ProcessGroup.membersOf(pid, WatchMs / 2) // Refreshes the list.
      this.#lowerMembers(pid, options)
      const bytes = await ProcessGroup.memoryBytes(pid, watch.limit, sharing)
      const mb = MemoryWatch.noteSize(watch, bytes)
      if (mb !== undefined) onMemory?.(mb)
      this.#memoryError ??= MemoryWatch.recordSample(watch, 0, bytes - (isNode ? nodeOverhead : 0))
      if (this.#memoryError !== undefined) ProcessGroup.signal(pid, "SIGKILL")
    }
  }
}
