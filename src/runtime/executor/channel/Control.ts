/** Control messages between the node process, executor hosts and worker threads. Function calls travel separately, over
 * each worker's own socket.
 *
 * Messages from a worker must be validated, because user code can post to the worker's message port too. */
import * as Path from "node:path"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type { DataFilter } from "../../../contract/protocol/Executor.ts"
import type * as TaskLink from "../../../contract/protocol/TaskLink.ts"
import type { Mount } from "../../../contract/protocol/Volume.ts"
import type * as GroupControl from "./GroupControl.ts"

/** Log lines are truncated to this many characters. */
export const MaxLine = 8192
/** The sustained log rate and the burst size for each worker. */
export const LinesPerSecond = 200
export const LineBurst = 1000
/** Error messages are truncated to this many characters. */
export const MaxMessage = 4096
/** The maximum number of calls and WebSockets on one instance's connection. */
export const MaxStreams = 65_536
/** The maximum size of an entry in the `CompileCache`. */
export const MaxCompiledBytes = 32 * 1024 * 1024
/** The maximum number of call IDs in a `WorkReport`. */
export const MaxFinished = 32
const MaxChildren = 1000

/** Service managers signal every process in a service. Hosts ignore these signals so that the node can drain their
 * calls before it stops them. */
export const ignoredSignals = ["SIGTERM", "SIGINT", "SIGHUP", "SIGUSR1"] as const

/** The file descriptor to which a Node.js app or a sandboxed handler writes `FromWorker` messages. */
export const messageDescriptor = 3

/** An app for the supervisor to run. */
export interface AppSpec {
  /** The function's name. */
  readonly name: string
  /** The directory with the app's cached files. */
  readonly source: string
  /** The environment variables that Node.js reads at startup. All other variables arrive later, in the `StartHead`. */
  readonly env: Readonly<Record<string, string>>
  /** All of the function's variables. A start script needs them before the `StartHead` can arrive. */
  readonly variables: Readonly<Record<string, string>>
  /** How long the app may take to start listening. */
  readonly listenMs: number
  readonly graceMs: number
  /** How long a Worker on workerd may take to finish its `waitUntil` tasks, before its grace period. */
  readonly tasksMs?: number | undefined
  /** Where to set aside the data that the app has outside its volume when it exits. */
  readonly unsavedDirectory?: string | undefined
  readonly volume?: Mount | undefined
}

/** Describes the files that an app or a task runs in. */
export const originOf = (
  { bundlePath, name, volume }: Executor.StartSpec
): Pick<AppSpec, "name" | "source" | "volume"> => ({
  name,
  source: Path.dirname(bundlePath),
  volume
})

/** How a worker boots. */
export interface Boot {
  /** True if no call is waiting for the worker, so that its session boots at a lower priority too. */
  readonly isBackground?: boolean
  /** Its `nice` level until it gets a function. */
  readonly nice: number
  /** Whether to spend time and memory on making its first call faster. */
  readonly isWarm: boolean
  /** Whether `shoal dev` started the node. */
  readonly isDev?: boolean | undefined
  /** Set if it runs a group. */
  readonly group?: GroupControl.Settings
}

export interface Spawn extends Boot {
  readonly _tag: "Spawn"
  readonly id: number
  readonly path: string
  readonly memoryMb: number
  readonly app?: AppSpec | undefined
}

/** A task for the supervisor to run. */
export interface Run extends TaskLink.Invocation, Pick<AppSpec, "name" | "source" | "graceMs" | "volume"> {
  readonly _tag: "Run"
  readonly id: number
  /** All of the function's variables. */
  readonly env: Readonly<Record<string, string>>
  readonly memoryMb: number
  readonly nice: number
  /** Whether the node wants the task's `Output`. */
  readonly isStreamed: boolean
}

/** Sent by the node process to a host. */
export type ToHost =
  | Spawn
  | Run
  /** Asks for the next chunk of a task's output. */
  | { readonly _tag: "Acknowledge"; readonly id: number; readonly stream: TaskLink.Output["stream"] }
  /** Writes to a task's input, or closes it if `base64` is empty. `Written` follows. */
  | { readonly _tag: "Input"; readonly id: number; readonly base64: string }
  /** Starts enforcing the memory limit of a worker that has been assigned a function. */
  | { readonly _tag: "Assign"; readonly id: number; readonly memoryMb: number }
  /** An app has started, and is about to receive calls. */
  | { readonly _tag: "Serve"; readonly id: number }
  /** Asks about an app's files. The `Answer` has the same `question`. */
  | { readonly _tag: "Ask"; readonly id: number; readonly question: number; readonly about: DataQuestion }
  /** Asks for the `Load` of an app that has received `started` calls on its port. */
  | { readonly _tag: "Measure"; readonly id: number; readonly started: number }
  | { readonly _tag: "Kill"; readonly id: number; readonly graceMs: number }

export type DataQuestion =
  | { readonly _tag: "FindUnsaved"; readonly filter: DataFilter }
  /** Answered once the app has exited, and its files are in the volume. */
  | { readonly _tag: "Bequeath"; readonly volume: Mount }

export interface DataAnswer {
  readonly paths?: ReadonlyArray<string>
  readonly error?: string
}

export interface Line {
  readonly callId: string | undefined
  readonly level: Executor.Log["level"]
  readonly text: string
  readonly at: number
  readonly dropped: number
  /** In a group, the member that wrote it. */
  readonly member?: number | undefined
  /** A report travels as a line without text, because every runtime attributes and rate-limits those. */
  readonly work?: Executor.WorkReport | undefined
}

/** A line that Shoal adds to a function's log. */
export const warning = (text: string): Line => ({ callId: undefined, level: "warn", text, at: Date.now(), dropped: 0 })

/** Sent by a host to the node process. */
export type ToNode =
  /** `thread` is the kernel's ID for a handler's thread. */
  | { readonly _tag: "Ready"; readonly id: number; readonly thread?: number | undefined }
  /** A start script or command is waiting for `Assign`. `Ready` or `Listening` follows. */
  | { readonly _tag: "Prepared"; readonly id: number }
  /** The port that the supervisor assigned to an app is open, and takes the app's calls. */
  | { readonly _tag: "Listening"; readonly id: number; readonly host: string; readonly port: number }
  /** The bytes of a `LoadMeter` report. */
  | { readonly _tag: "Load"; readonly id: number; readonly report: ReadonlyArray<number> }
  /** Sent when an instance's memory use has changed. */
  /** The app listens on every network interface. */
  | { readonly _tag: "Exposed"; readonly id: number }
  | { readonly _tag: "Memory"; readonly id: number; readonly mb: number }
  /** The process group of an app or a task, which the node kills if the supervisor dies. */
  | { readonly _tag: "Group"; readonly id: number; readonly pid: number }
  /** The host has run out of threads or file descriptors. */
  | { readonly _tag: "Full"; readonly id: number; readonly message: string }
  | { readonly _tag: "Line"; readonly id: number; readonly line: Line }
  | {
    readonly _tag: "Output"
    readonly id: number
    readonly stream: TaskLink.Output["stream"]
    readonly base64: string
  }
  | { readonly _tag: "Written"; readonly id: number; readonly isOpen: boolean }
  /** A task's last message. */
  | { readonly _tag: "Finished"; readonly id: number; readonly exit: TaskLink.Exit; readonly wasKilled: boolean }
  /** A running app has data that will be lost with its files. */
  | { readonly _tag: "Unsaved"; readonly id: number; readonly paths: ReadonlyArray<string> }
  | { readonly _tag: "Answer"; readonly id: number; readonly question: number; readonly answer: DataAnswer }
  | { readonly _tag: "Report"; readonly id: number; readonly report: GroupControl.Report }
  /** After an uncaught exception, the worker finishes its calls and takes no new ones. */
  | { readonly _tag: "Retired"; readonly id: number; readonly cause: string }
  | {
    readonly _tag: "Exit"
    readonly id: number
    readonly kind: "crashed" | "out-of-memory"
    readonly message: string
    readonly exitCode?: number | undefined
    /** True if the app received SIGKILL from outside Shoal. */
    readonly wasKilled?: boolean
    /** The paths of the data that is lost with the app's files. */
    readonly discarded?: ReadonlyArray<string>
  }

/** Sent by a worker to its host. */
export type FromWorker =
  | { readonly _tag: "Ready"; readonly thread?: number | undefined }
  | { readonly _tag: "Line"; readonly line: Line }
  | { readonly _tag: "Retired"; readonly cause: string }
  /** The function listens for a shutdown event, so it needs a grace period. */
  | { readonly _tag: "Graceful" }
  /** A child process started or exited. */
  | { readonly _tag: "Child"; readonly pid: number; readonly runs: boolean }

/** Sent by a sandboxed handler to the node. */
export type FromSandbox =
  | FromWorker
  /** Answers `commands.measure`, in bytes. */
  | { readonly _tag: "Heap"; readonly heap: number; readonly buffers: number }
  | { readonly _tag: "Exiting"; readonly code: number }
  /** The function has started a child process. */
  | { readonly _tag: "Spawned" }
  | { readonly _tag: "Report"; readonly report: GroupControl.Report }

/** The bytes that the node sends to a sandboxed handler. */
export const commands = { measure: "m", terminate: "t" } as const

const levels = ["debug", "info", "warn", "error"] as const

const isCount = (value: unknown): value is number => typeof value === "number" && value === value >>> 0

const parseWork = (value: object): Executor.WorkReport | undefined => {
  const { error, failed, finished, succeeded }: Readonly<Record<string, unknown>> = { ...value }
  if (!isCount(succeeded) || !isCount(failed) || typeof error !== "string" || !Array.isArray(finished)) return undefined
  const callIds = finished.slice(0, MaxFinished).filter((id) => typeof id === "string").map((id) => id.slice(0, 255))
  return { succeeded, failed, error: error.slice(0, MaxMessage), finished: callIds }
}

const parseLine = (value: object): Line | undefined => {
  const { at, callId, dropped, level: given, member, text, work }: Readonly<Record<string, unknown>> = { ...value }
  const level = levels.find((known) => known === given)
  if (level === undefined || typeof text !== "string" || typeof at !== "number" || !Number.isFinite(at)) {
    return undefined
  }
  if (!isCount(dropped)) return undefined
  // A truncated line is one character longer, because it ends in an ellipsis.
  const cut = text.slice(0, MaxLine + 1)
  const line = { at, callId: typeof callId === "string" ? callId.slice(0, 128) : undefined, dropped, level, text: cut }
  return {
    ...line,
    ...typeof member === "number" && { member },
    ...typeof work === "object" && work !== null && { work: parseWork(work) }
  }
}

/** Validates a worker's message and drops unknown fields. */
export const parse = (message: unknown): FromWorker | undefined => {
  if (typeof message !== "object" || message === null) return undefined
  const { _tag, cause, line, pid, runs, thread }: Readonly<Record<string, unknown>> = { ...message }
  if (_tag === "Ready" && typeof thread === "number" && Number.isInteger(thread)) return { _tag, thread }
  if (_tag === "Ready" || _tag === "Graceful") return { _tag }
  if (_tag === "Retired" && typeof cause === "string") return { _tag, cause: cause.slice(0, MaxMessage) }
  if (_tag === "Child" && typeof pid === "number" && Number.isInteger(pid) && pid > 1) {
    return { _tag, pid, runs: runs === true }
  }
  if (_tag !== "Line" || typeof line !== "object" || line === null) return undefined
  const parsed = parseLine(line)
  return parsed && { _tag, line: parsed }
}

/** Updates the set of a function's running child processes. */
export const trackChild = (children: Set<number>, child: { readonly pid: number; readonly runs: boolean }): void => {
  if (!child.runs) children.delete(child.pid)
  else if (children.size < MaxChildren) children.add(child.pid)
}

/** The startup data passed to `ProcessMain`. */
export interface ProcessData extends Pick<AppSpec, "listenMs" | "graceMs">, Pick<Boot, "isDev"> {
  /** The Unix socket to listen on. */
  readonly path: string
  /** The instance's private copy of the app. */
  readonly root: string
  readonly port: number
  /** When `listenMs` ends, in milliseconds since the Unix epoch. */
  readonly deadline: number
  readonly isSandboxed: boolean
}

/** The startup data passed to `PreloadMain`. */
export interface ScriptData extends ProcessData {
  /** The Unix socket at which a process claims the instance. Absent once that has happened. */
  readonly claimPath?: string
  /** The script's main command. */
  readonly words: ReadonlyArray<string>
}

/** The startup data passed to `SandboxMain`. */
export interface SandboxData extends Boot {
  /** The Unix socket to listen on. */
  readonly path: string
}

export interface WorkerData extends SandboxData {
  /** See `WorkerSource`. */
  readonly sources: Readonly<Record<string, string>>
}

/** Names the function that a `Requests.Load` stream loads. */
export interface StartHead {
  readonly name: string
  readonly version: string
  readonly bundlePath: string
  readonly env: Readonly<Record<string, string>>
  readonly nice: number
  readonly memoryMb: number
  /** The function's timeout. A call's head has only what remains of it. */
  readonly timeoutMs?: number | undefined
  /** Whether the stream's body is an entry of the `CompileCache`. The response's body may then be a new entry. */
  readonly isCached?: boolean
  /** Its `groupChecks` option. */
  readonly checks?: "sampled" | "strict" | undefined
}

/** Returns the temporary directory of the worker that listens on `socketPath`. */
export const scratchOf = (socketPath: string): string => `${socketPath}.tmp`
