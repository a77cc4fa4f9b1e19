/** Supervises the process of a sandboxed handler or of a group. That process has no thread to spare, so this class stands in for its
 * host: it obeys the node's `Control` messages, and reports what a host would.
 *
 * Invariants: F2 (a function has only a bounded effect on its node and on other functions). */
import type { ChildProcess } from "node:child_process"
import type { Duplex } from "node:stream"
import { setTimeout as sleep } from "node:timers/promises"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as EntryPoint from "../../../os/EntryPoint.ts"
import * as KernelFiles from "../../../os/process/KernelFiles.ts"
import * as Control from "../channel/Control.ts"
import * as HostMessages from "../channel/HostMessages.ts"
import * as Autogroup from "../host/Autogroup.ts"
import * as Limits from "../host/Limits.ts"
import * as Priority from "../host/Priority.ts"
import * as Output from "../process/Output.ts"
import { MemoryMonitor } from "./MemoryMonitor.ts"
import type { Sandbox } from "./Sandbox.ts"

const main = new URL("../SandboxMain.ts", import.meta.url)
const systemStackKb = Number(/^Max stack size +(\d+)/m.exec(KernelFiles.read("/proc/self/limits"))?.[1] ?? Infinity) /
  1024

/** How long the pipes of a process that has exited may take to close. */
const DrainMs = 1000
/** The exit code of Node.js when an `uncaughtException` listener throws. */
const listenerFailed = 7
/** These limit the work that a function can cause by reporting child processes. */
const childrenMs = 100
const maxChildren = 64
/** A group's calls create no more short-lived garbage than one handler's, however many members it has. */
const groupYoungForMb = 128

type Verdict = Partial<Executor.ExitReason>
type Enclosure = Pick<Sandbox, "findCommand" | "kill">

export const stdio = ["ignore", "ignore", "pipe", "pipe"] as const

/** Returns the arguments for Node.js. */
export const argumentsOf = (
  flags: ReadonlyArray<string>,
  memoryMb: number,
  data: Control.SandboxData
): Array<string> => [
  ...flags,
  ...data.group === undefined ? [] : ["--experimental-vm-modules"],
  ...Limits.toFlags(memoryMb, systemStackKb, data.group && groupYoungForMb),
  EntryPoint.path(main),
  JSON.stringify(data)
]

export class HandlerProcess {
  readonly #sandbox: Enclosure
  readonly #child: ChildProcess
  readonly #pipe: Duplex
  readonly #closed: Promise<unknown>
  readonly #report: (message: Control.ToNode) => void
  #id = 0
  #pid: number | undefined
  #monitor: MemoryMonitor | undefined
  #isGraceful = false
  #graceTimer: NodeJS.Timeout | undefined
  #childrenTimer: NodeJS.Timeout | undefined
  /** Set once the process has a function. */
  #priority: { readonly nice: number; readonly warn: Autogroup.Warn } | undefined
  /** The latest output on standard error, where bubblewrap and Node.js explain a failure. */
  #errors = ""
  #verdict: Verdict | undefined

  /** The node reads a plain pipe, because an IPC channel would buffer without limit, and throw on malformed input. */
  constructor(sandbox: Enclosure, child: ChildProcess, report: (message: Control.ToNode) => void, isGroup = false) {
    this.#sandbox = sandbox
    this.#child = child
    this.#report = report
    this.#pipe = child.stdio[Control.messageDescriptor] as Duplex
    this.#closed = new Promise((resolve) => child.once("close", resolve))
    child.once("exit", () => {
      this.#monitor?.close()
      clearTimeout(this.#graceTimer)
      clearTimeout(this.#childrenTimer)
    })
    child.stderr?.on("error", () => {}).setEncoding("utf8").on("data", (text: string) => {
      this.#errors = (this.#errors + text).slice(-2 * Control.MaxMessage)
    })
    const parse = HostMessages.make(isGroup)
    Output.readJson(this.#pipe, (value) => {
      const message = parse(value)
      if (message !== undefined) this.#receive(message)
    })
  }

  readonly send = (message: Control.ToHost): void => {
    if (message._tag === "Spawn") this.#id = message.id
    if (message._tag === "Assign") this.#assign(message.memoryMb)
    if (message._tag !== "Kill") return
    if (!this.#isGraceful || message.graceMs === 0) return this.#kill()
    if (this.#graceTimer !== undefined) return
    this.#pipe.write(Control.commands.terminate)
    this.#graceTimer = setTimeout(() => this.#kill(), message.graceMs).unref()
  }

  get monitor(): MemoryMonitor | undefined {
    return this.#monitor
  }

  readonly drain = (): Promise<unknown> => Promise.race([this.#closed, sleep(DrainMs, undefined, { ref: false })])

  /** A process that booted at full priority has threads besides the function's, such as those of libuv's pool. */
  lowerPriority(nice: number, warn: Autogroup.Warn): void {
    this.#priority = { nice, warn }
    if (this.#pid !== undefined && Priority.get(this.#pid) < nice) Priority.lowerThreads(nice, this.#pid)
  }

  explainExit(): Verdict {
    if (this.#verdict !== undefined) return this.#verdict
    if (this.#pid === undefined) {
      const cause = /^bwrap: .{1,500}/.exec(this.#errors)?.[0]
      return cause === undefined ? {} : { message: `its sandbox could not be created: ${cause}` }
    }
    if (this.#errors.includes("JavaScript heap out of memory")) {
      return { kind: "out-of-memory", message: "the JavaScript heap reached its size limit" }
    }
    const message = this.#errors.trim().slice(-Control.MaxMessage)
    return this.#child.exitCode === listenerFailed ? { kind: "crashed", message } : {}
  }

  #receive(message: Control.FromSandbox): void {
    switch (message._tag) {
      case "Ready":
        return void this.#sandbox.findCommand().then((pid) => {
          this.#pid = pid
          // Without its ID, the process could not be held to its memory limit.
          if (pid === undefined) this.#kill({ message: "its process could not be found in /proc" })
          else this.#report({ _tag: "Ready", id: this.#id, thread: pid })
        })
      case "Graceful":
        return void (this.#isGraceful = true)
      case "Heap":
        return this.#monitor?.record(message)
      case "Exiting":
        this.#verdict ??= { kind: "crashed", message: `it exited with code ${message.code}`, exitCode: message.code }
        return undefined
      case "Spawned":
        return void (this.#childrenTimer ??= setTimeout(() => this.#lowerChildren(), childrenMs).unref())
      case "Child":
        return undefined // Child processes end with the sandbox.
      case "Line":
      case "Report":
      case "Retired":
        return this.#report({ ...message, id: this.#id })
    }
  }

  /** Lowers the sessions that the newest child processes lead, as a browser does under Puppeteer. */
  #lowerChildren(): void {
    this.#childrenTimer = undefined
    if (this.#priority === undefined) return
    const { nice, warn } = this.#priority
    const children = KernelFiles.read(`/proc/${this.#pid}/task/${this.#pid}/children`).match(/\d+/g) ?? []
    for (const child of children.slice(-maxChildren)) Autogroup.lower(Number(child), nice, warn)
  }

  #assign(limitMb: number): void {
    if (this.#pid === undefined || this.#child.exitCode !== null || this.#child.signalCode !== null) return
    this.#monitor ??= new MemoryMonitor({
      pid: this.#pid,
      limitMb,
      ask: () => this.#pipe.write(Control.commands.measure),
      onSize: (mb) => this.#report({ _tag: "Memory", id: this.#id, mb }),
      onExceeded: (message) => this.#kill({ kind: "out-of-memory", message, lacksRoom: false })
    })
  }

  #kill(verdict?: Verdict): void {
    this.#verdict ??= verdict
    void this.#sandbox.kill()
  }
}
