/** Supervises the process of one SQL database. A query cannot be interrupted, so a process that has stalled or outgrown
 * its memory is killed. That fails only the request that it was running.
 *
 * Invariants: F2 (a query has only a bounded effect on its node). */
import { type ChildProcess, spawn } from "node:child_process"
import * as Fs from "node:fs"
import type * as Net from "node:net"
import * as Path from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import * as Clock from "../../../os/Clock.ts"
import * as Directory from "../../../os/Directory.ts"
import * as PackageFile from "../../../os/PackageFile.ts"
import type { Fields } from "../../../sdk/kv/Operations.ts"
import * as Wire from "../../../sdk/kv/Wire.ts"
import * as Autogroup from "../host/Autogroup.ts"
import * as Priority from "../host/Priority.ts"
import { MemoryMonitor } from "../sandbox/MemoryMonitor.ts"
import type { Sandbox } from "../sandbox/Sandbox.ts"
import * as Frames from "../sql/Frames.ts"
import * as Marker from "../sql/Marker.ts"
import type { Resident } from "./MemoryBudget.ts"

export interface Options extends Executor.DatabaseSpec {
  /** Without one, the process keeps its files in a new directory in `scratch`. */
  readonly sandbox: Sandbox | undefined
  readonly scratch: string
  readonly nice: number
  readonly clock: Clock.Clock
}

interface Pending {
  readonly attempt: SqlLink.Attempt
  readonly done: (reply: SqlLink.Reply) => void
  isCanceled: boolean
}

const main = () => new URL("../SqlMain.ts", import.meta.url)
const flags = [
  "--disable-warning=ExperimentalWarning",
  `--max-old-space-size=${SqlLink.memoryMb}`,
  "--max-semi-space-size=4"
]
const watchMs = 500
/** Outside SQLite, the process reports progress every second. */
const maxSilenceMs = 30_000

const outOfMemory = SqlLink.failure(
  "too-large",
  `the request needs more than ${SqlLink.memoryMb} MiB of memory: select or change fewer rows at a time`
)

const makeDirectory = (parent: string): string => {
  Fs.mkdirSync(parent, { recursive: true, mode: 0o700 })
  return Fs.mkdtempSync(Path.resolve(parent, "sandbox-"))
}

export class DatabaseProcess implements Executor.Database, Resident {
  readonly exited: Promise<Executor.ExitReason>
  memoryMb = 0
  reason: Executor.ExitReason | undefined
  readonly #options: Options
  readonly #directory: string
  readonly #marker: number
  readonly #child: ChildProcess
  readonly #send: Frames.Send
  readonly #pending = new Map<number, Pending>()
  #monitor: MemoryMonitor | undefined
  #stopWatch: Clock.Cancel | undefined
  #mark = { text: "", ageMs: 0 }
  /** The reply to the request that was running when the process ended. */
  #verdict: { readonly request?: string; readonly failure: SqlLink.Failure } | undefined
  #errors = ""
  #lastId = 0

  constructor(options: Options) {
    const { env, nice, sandbox, scratch } = options
    this.#options = options
    const path = fileURLToPath(PackageFile.find("runtime/executor/SqlMain", main))
    this.#directory = sandbox?.directory ?? makeDirectory(scratch)
    this.#marker = Fs.openSync(Path.join(this.#directory, "marker"), "w+", 0o600)

    const cwd = sandbox === undefined ? this.#directory : "/tmp"
    const args = [...flags, path, cwd]
    const stdio = ["ignore", "ignore", "pipe", "pipe", this.#marker] as const
    const settings = { cwd, env: { ...env, SQLITE_TMPDIR: cwd }, stdio: [...stdio] }
    const child = this.#child = sandbox?.spawn({
      ...settings,
      args: [process.execPath, ...args],
      memoryMb: SqlLink.memoryMb,
      isHost: true
    }) ?? spawn(process.execPath, args, { ...settings, detached: true })

    this.exited = new Promise<void>((resolve) => {
      child.once("close", resolve).on("error", ({ message }) => {
        this.#errors ||= message
        resolve()
      })
    }).then(() => this.#onExit())
    child.stderr?.setEncoding("utf8").on("data", (text: string) => this.#errors = (this.#errors + text).slice(0, 2000))
    const socket = child.stdio[Marker.descriptors.pipe] as Net.Socket
    const read = Frames.makeReader((...frame) => this.#receive(...frame), () => socket.destroy())
    // The process exits when its socket closes, and its exit answers every attempt.
    socket.on("data", read).on("error", () => socket.destroy())
    this.#send = Frames.makeWriter((frames) => Wire.write(socket, frames), queueMicrotask)
    if (child.pid === undefined) return

    Priority.lower(nice, child.pid)
    Autogroup.lower(child.pid, nice, options.warn)
  }

  send(attempt: SqlLink.Attempt, body: Uint8Array, done: Pending["done"]): void {
    this.#pending.set(++this.#lastId, { attempt, done, isCanceled: false })
    this.#send(this.#lastId, attempt, body)
    this.#lastId %= 2 ** 30
    this.#stopWatch ??= Clock.repeat(this.#options.clock, watchMs, () => this.#check())
    this.#monitor?.wake()
  }

  cancel(id: string): void {
    for (const pending of this.#pending.values()) pending.isCanceled ||= pending.attempt.id === id
  }

  stop(): Promise<unknown> {
    this.abort({ kind: "stopped", message: "it was stopped" })
    return this.exited
  }

  abort(reason: Executor.ExitReason): void {
    this.reason ??= reason
    if (this.#options.sandbox === undefined) this.#child.kill("SIGKILL")
    else void this.#options.sandbox.kill()
  }

  #receive(id: number, fields: Fields, value: Buffer): void {
    if (fields["_tag"] === "Ready") return void this.#measure()
    if (fields["_tag"] === "Warning") return this.#options.warn(String(fields["message"]))

    const pending = this.#pending.get(id)
    this.#pending.delete(id)
    pending?.done(Frames.toReply(fields, value))
  }

  async #measure(): Promise<void> {
    const pid = await this.#options.sandbox?.findCommand() ?? this.#child.pid
    if (pid === undefined || this.reason !== undefined) return
    this.#monitor ??= new MemoryMonitor({
      pid,
      limitMb: SqlLink.memoryMb,
      ask: () => {}, // SQLite's memory is outside the heap, so all of the process counts.
      onSize: (mb) => this.memoryMb = mb,
      onExceeded: (message) => this.abort({ kind: "out-of-memory", message })
    })
  }

  /** Counts ticks, so that a pause of the node is not blamed on the process. */
  #check(): void {
    const { request, text } = Marker.read(this.#marker)
    const isIdle = this.#pending.size === 0
    this.#mark = { text, ageMs: text === this.#mark.text && !isIdle ? this.#mark.ageMs + watchMs : 0 }
    if (isIdle) {
      this.#stopWatch?.()
      this.#stopWatch = undefined
    }

    const running = this.#pending.values().find(({ attempt }) => attempt.id === request)
    if (running?.isCanceled === true) {
      this.#verdict ??= { request, failure: SqlLink.canceled }
      return this.abort({ kind: "stopped", message: "a request was canceled" })
    }

    const limitMs = running === undefined ? maxSilenceMs : SqlLink.limitMsOf(running.attempt.kind)
    if (this.#mark.ageMs < limitMs) return
    const message = `the request ran for more than ${limitMs / 1000} s: add an index, or split the work`
    this.#verdict ??= { request, failure: SqlLink.failure("timeout", message) }
    this.abort({ kind: "crashed", message: running === undefined ? "it stopped responding" : "a request timed out" })
  }

  async #onExit(): Promise<Executor.ExitReason> {
    const { sandbox } = this.#options
    this.#stopWatch?.()
    this.#monitor?.close()
    const lacksMemory = sandbox?.isOutOfMemory === true || this.#errors.includes("heap out of memory")
    const message = this.#errors.trim() || `it exited with ${this.#child.exitCode ?? this.#child.signalCode}`
    const reason = this.reason ??= lacksMemory
      ? { kind: "out-of-memory", message: "it ran out of memory" }
      : { kind: "crashed", message }

    const { request } = Marker.read(this.#marker)
    Fs.closeSync(this.#marker)
    this.#options.onExit(reason)
    const { failure, request: blamed = request } = this.#verdict ??
      { failure: reason.kind === "out-of-memory" ? outOfMemory : undefined }
    const lost = SqlLink.failure("unavailable", `the database's process ended, because ${reason.message.slice(0, 300)}`)
    for (const { attempt, done } of this.#pending.values()) {
      done(attempt.id === request && request === blamed ? failure ?? lost : lost)
    }
    this.#pending.clear()

    // The node clears the directory at its next start.
    await (sandbox?.close() ?? Directory.remove(this.#directory).catch(() => {}))
    return reason
  }
}
