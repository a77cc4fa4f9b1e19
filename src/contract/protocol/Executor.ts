/** The interface between the gateway and the executor, which runs user code outside the node's process. PURE.
 *
 * The gateway is responsible for choosing instances, enforcing concurrency and timeouts, and killing unresponsive
 * instances.
 *
 * Invariants: F1 (every call's stream ends, even if its instance or host process dies), F2 (one function cannot starve
 * its node). */
import type { Options } from "../options/Options.ts"
import type * as Group from "./Group.ts"
import type { HeaderBlock } from "./HeaderBlock.ts"
import type { MuxStream } from "./MuxStream.ts"
import type * as SqlLink from "./SqlLink.ts"
import type * as TaskLink from "./TaskLink.ts"
import type { Mount } from "./Volume.ts"

/** Why an instance failed to start. `import-failed`: the bundle failed to load. `no-handler`: it exports no handler.
 * `init-timeout`: loading timed out. `capacity`: the node lacks memory or CPU, or has too many instances. `closed`: the executor
 * is shutting down. `missing-secret`: a secret is not set or cannot be decrypted. `no-volume`: this node may not
 * use the volume. The remaining reasons mean that the instance exited while loading (see `ExitReason`). */
export const startReasons = [
  "import-failed",
  "no-handler",
  "init-timeout",
  "capacity",
  "closed",
  "missing-secret",
  "no-volume",
  "stopped",
  "crashed",
  "out-of-memory",
  "host-crash"
] as const
export type StartReason = typeof startReasons[number]

/** An instance failed to start. Nothing was changed, so a retry is safe. The function is at fault unless the reason
 * is `capacity`, `closed` or `host-crash`. The message includes the source location if it is known. */
// oxlint-disable-next-line effecttsgo/extends-native-error -- the gateway's thread loads as little as it can
export class StartError extends Error {
  readonly _tag = "StartError"
  readonly reason: StartReason
  /** How much memory must be freed for the instance to fit. Set only if memory is the cause. */
  readonly missingMb: number | undefined
  /** See `ExitReason`. It is also 0 for an app that finished its work without starting a server. */
  readonly exitCode: number | undefined

  constructor(details: Pick<StartError, "reason" | "message"> & Partial<Pick<StartError, "missingMb" | "exitCode">>) {
    super(details.message)
    this.reason = details.reason
    this.missingMb = details.missingMb
    this.exitCode = details.exitCode
  }
}

/** The number of instances that the system allows a node, which of its limits decides that, and how to raise it. */
export interface InstanceLimit {
  readonly max: number
  readonly cause: string
  readonly remedy: string
}

/** The limits that the executor enforces. */
export interface Limits {
  /** Limit on an instance's heap and buffers combined, in MiB. */
  readonly memoryMb: number
  /** The time limit of a call. */
  readonly timeoutMs?: number
}

export interface StartSpec {
  readonly version: string
  readonly name: string
  /** Path of a local file, which is loaded as an ES module regardless of its extension. */
  readonly bundlePath: string
  /** The function's entire environment. */
  readonly env: Readonly<Record<string, string>>
  readonly limits: Limits
  readonly options?: Options | undefined
  readonly volume?: Mount | undefined
  /** The function's domain patterns, for its health checks. */
  readonly domains?: ReadonlyArray<string>
  /** True if the version has been accepted, and this node has no other instance of it. */
  readonly isEssential?: boolean
  /** An additional listener for this instance's log lines. It is not called again after a failed start. */
  readonly onLog?: ((log: Log) => void) | undefined
  /** Aborts the start, which then fails with `stopped`. */
  readonly signal?: AbortSignal | undefined
  /** True if the instance adds capacity to a function that is already running somewhere. */
  readonly isScaleUp?: boolean
  /** True if the start goes last, and gives way to any other, for as long as no call is waiting for it. */
  readonly isBackground?: boolean
  /** True if an instance on this node stops once this one is ready, so that it may use `Memory.overdraftMb`. */
  readonly isSuccessor?: boolean
  /** Counts the calls that are waiting for this start. Queued starts with more waiting calls go first. Default: 1. */
  readonly waiting?: (() => number) | undefined
}

export type Sized = Pick<StartSpec, "name" | "version" | "limits" | "options">

/** The assumed size of an instance whose function has never been measured, in MiB. */
export const guessMemoryMb = ({ limits, options }: Sized): number =>
  Math.min(limits.memoryMb, options?.runtime === undefined ? 32 : 96)

/** A function could not start, or was killed, because the node lacks memory. */
export interface Shortage {
  readonly isKill: boolean
  readonly message: string
}

/** The node's memory, as far as instances may use it. */
export interface Memory {
  /** `freeMb` excludes a safety margin and the needs of starting instances, so it can be negative. */
  measure(): { readonly totalMb: number; readonly freeMb: number }
  /** The latest measurement, less the needs of the starts since then. Reading it costs nothing. */
  readonly freeMb: number
  /** When that measurement was taken. */
  readonly measuredAt: number
  /** The part of the safety margin that may be used for a moment. */
  readonly overdraftMb: number
  /** The memory that another instance is expected to need, in MiB. */
  sizeOf(spec: Sized): number
  /** Records the size that another node has measured, unless this node knows it. */
  expect(spec: Sized, mb: number): void
  /** Whether another node runs on this machine, and uses the same memory. */
  readonly isShared: boolean
  share(isShared: boolean): void
  /** Whether another instance would fit, according to the latest measurement. */
  fits(spec: Sized): boolean
  /** The measured size of each function's instances, in MiB. */
  readonly sizes: ReadonlyArray<readonly [name: string, mb: number]>
  /** `evict` must stop an idle instance, if there is one. */
  listener: { readonly evict: () => Promise<unknown>; readonly report: (shortage: Shortage) => void } | undefined
}

export interface CallHead {
  /** Unlike the call ID, a client cannot set this. */
  readonly isHealthCheck?: true
  readonly callId: string
  readonly method: string
  /** Path and query relative to the function, starting with `/`. */
  readonly url: string
  readonly headers: HeaderBlock
  readonly timeoutMs: number
  /** Nesting depth when functions call other functions. */
  readonly depth: number
  /** The scheme and host that the caller used, such as `https://shop.example`. */
  readonly origin?: string | undefined
  /** The path prefix that the caller used, such as `/function/hello`. */
  readonly base?: string | undefined
  /** The caller's IP address. */
  readonly client?: string | undefined
  readonly hasBody?: boolean | undefined
}

/** The head of a response, followed by the body and a `ReplyTrailer`. If the function throws or returns no `Response`,
 * the stream fails with `handler-error`. If the instance exits, the stream fails with the `kind` of the
 * `ExitReason`. */
export interface ReplyHead {
  readonly status: number
  readonly headers: ReadonlyArray<readonly [name: string, value: string]>
}

export interface ReplyTrailer {
  /** Time from the call's arrival at the worker to the end of its response. */
  readonly execMs: number
}

/** Why an instance exited. `stopped`: `stop` or `close` was called. `crashed`: it exited by itself or threw an
 * uncaught exception. `out-of-memory`: it exceeded its memory limit. `host-crash`: its process died, possibly
 * because of another function. */
export interface ExitReason {
  readonly kind: "stopped" | "crashed" | "out-of-memory" | "host-crash"
  readonly message: string
  /** Set if the instance exited by itself. */
  readonly exitCode?: number | undefined
  /** True if the machine lacked the resources to spawn the process, or the memory to keep it running. */
  readonly lacksRoom?: boolean
  /** Set if the node gave up waiting for the instance, which a shortage of CPU can cause too. */
  readonly isSilent?: boolean
}

/** The stream errors of a group's member that allow a retry. `unread`: the call has not started and never will.
 * `displaced`: the process failed because of another member, and the call may have started. */
export const unread = "unread"
export const displaced = "displaced"

/** The numbers of unfinished `waitUntil` tasks. An `overdue` task has outlasted its call's timeout. */
export interface Tasks {
  readonly running: number
  readonly overdue: number
}

export interface DataFilter {
  readonly except?: ReadonlyArray<string>
  readonly onlyDatabases?: boolean
}

export interface Instance {
  readonly id: string
  readonly version: string
  readonly start: "prewarmed" | "cold"
  /** How long the instance took to start. */
  readonly initMs: number
  /** Whether its handler expects one call at a time, as on AWS Lambda. */
  readonly isSerial?: boolean
  readonly inflight: number
  /** True once the connection to the instance has closed, after which every call fails. This can happen before `exited`
   * resolves. */
  readonly isClosed?: boolean
  /** The number of calls that are waiting for the event loop or blocking it. Calls that are waiting for I/O do not
   * count. Undefined for a server whose queue is not visible. */
  readonly backlog?: number | undefined
  /** Recent memory use in MiB, or an estimate if the instance has not been measured yet. */
  readonly memoryMb?: number
  /** Whether the app listens on every network interface. */
  readonly isExposed?: boolean
  /** Resolves if the running instance writes data outside its volume. */
  readonly unsaved?: Promise<ReadonlyArray<string>>
  /** The data that was lost when the instance exited. */
  readonly discarded?: ReadonlyArray<string> | undefined
  /** Returns the paths of the data that the app has written outside its volume. */
  findUnsaved?(filter: DataFilter): Promise<ReadonlyArray<string>>
  /** Has the app's files at the volume's paths copied there once it exits. Resolves after that, with any error. */
  bequeath?(volume: Mount): Promise<string | undefined>
  /** Recent event loop time per call, or 0 if unknown. */
  readonly costMs?: number
  /** Recent event loop utilization, from 0 to 1. */
  readonly utilization?: number
  /** Whether its event loop is mostly blocked without using a core. */
  readonly isBlocked?: boolean
  /** True for a member of a group. Stopping it does not stop its process from reading a call. */
  readonly isShared?: boolean
  /** Called when a new instance should replace this one, which keeps serving until then. */
  onSuperseded?: (() => void) | undefined
  /** The gateway sets it if the instance has key-value bindings. */
  watches?: Watches | undefined
  /** Called when the instance reports its load. */
  onLoad?: (() => void) | undefined
  /** Sends a call to the instance. This never throws: if the instance has exited, the returned stream fails through
   * `onError`. */
  call(head: CallHead): MuxStream
  /** Checks that the instance's event loop is responsive. Resolves to false on exit or timeout. If a ping goes
   * unanswered, the instance has not read any call that was sent after that ping. */
  ping(timeoutMs?: number): Promise<boolean>
  /** Checks that no call or `waitUntil` task is running. Resolves to false on timeout. */
  isIdle(withinMs: number): Promise<boolean>
  /** Resolves to undefined on exit or timeout. A server that is called on its port cannot be asked. */
  countTasks?(withinMs: number): Promise<Tasks | undefined>
  /** Checks that only a call can make the instance run code: it is idle, and has no timers, sockets, watchers, threads,
   * child processes or shutdown listeners, whether or not they are unref'd. Resolves to false for an app, on timeout,
   * and in any doubt. It costs the instance a few milliseconds, and the answer holds until the next call. */
  isDormant?(withinMs: number): Promise<boolean>
  /** Terminates the instance and its calls immediately. Resolves once it has exited. */
  stop(reason: string): Promise<void>
  /** Resolves when the instance exits, or when it starts draining after an uncaught exception. A draining instance
   * accepts no new calls. */
  readonly exited: Promise<ExitReason>
  /** Resolves once its code has stopped running, if that can be later than `exited`. */
  readonly unloaded?: Promise<unknown>
}

/** An instance's watches of the key-value store. */
export interface Watches {
  readonly isActive: boolean
  /** Ends them when the instance begins to drain, or allows them again if a rollback returns it to service. */
  setDraining(isDraining: boolean): void
}

/** A command to run in a private copy of an app's files. */
export interface TaskSpec
  extends
    Omit<StartSpec, "onLog" | "signal" | "isBackground" | "isScaleUp" | "isSuccessor" | "waiting">,
    TaskLink.Invocation
{
  readonly onStarted: () => void
  /** Receives all of the output. The next chunk of a pipe is read once the promise has resolved. */
  readonly onOutput: ((output: TaskLink.Output) => Promise<void>) | undefined
}

export interface Task {
  /** Resolves once the command's process group is gone and its output has been delivered. */
  readonly exited: Promise<TaskLink.Exit>
  /** Writes to the task's `input`, or closes it if `data` is empty. Resolves to false if it is closed. */
  write(data: Uint8Array): Promise<boolean>
  /** Sends SIGTERM, then SIGKILL after the grace period. Resolves once the task has exited. */
  stop(reason: string): Promise<void>
}

/** The work that has ended in an instance since its previous report, and that no caller was waiting for. */
export interface WorkReport {
  /** The numbers of `waitUntil` tasks. */
  readonly succeeded: number
  readonly failed: number
  /** The error of the first task that failed. */
  readonly error: string
  /** The IDs of the aborted calls that still produced a response. */
  readonly finished: ReadonlyArray<string>
}

export interface DatabaseSpec {
  readonly name: string
  /** Leads the process to the database's keys. */
  readonly env: Readonly<Record<string, string>>
  readonly warn: (message: string) => void
  /** Runs before the replies to the attempts that the process still had. Send it no more afterward. */
  readonly onExit: (reason: ExitReason) => void
}

/** The process that has a SQL database open. */
export interface Database {
  /** Calls `done` exactly once. */
  send(attempt: SqlLink.Attempt, body: Uint8Array, done: (reply: SqlLink.Reply) => void): void
  /** Ends a request soon, unless it finishes first. */
  cancel(id: string): void
  stop(): Promise<unknown>
}

export interface Executor {
  /** Rejects with `StartError`. */
  start(spec: StartSpec): Promise<Instance>
  /** Starts a task. Tasks do not count as instances. */
  run(spec: TaskSpec): Promise<Task>
  openDatabase(spec: DatabaseSpec): Promise<Database>
  /** The number of pre-warmed workers that are available for new instances. */
  readonly spares: number
  /** Tells the executor whether any deployed function could use a pre-warmed worker. */
  expectHandlers?(isExpected: boolean): void
  /** Whether workers can be started. False until the first worker has started, and while workers are repeatedly
   * failing to start. */
  readonly isAble: boolean
  /** Why a worker last failed to start. */
  readonly bootFailure?: string | undefined
  readonly limit: InstanceLimit
  /** Whether the instance limit has been reached, counting instances that are still starting. */
  readonly isFull: boolean
  readonly memory?: Memory
  /** Set while the node is short of CPU: the share of their runnable time that its threads wait for a core. */
  readonly cpuShortage?: number | undefined
  /** Whether another instance would get a core. It is `measuring` until it has been asked for a moment. */
  judgeCores?(): "busy" | "idle" | "measuring"
  /** Deletes the compiled code of all other versions. */
  retainCompiled?(versions: ReadonlyArray<Pick<StartSpec, "name" | "version">>): Promise<void>
  /** The versions that run outside their group. */
  readonly separations?: ReadonlyArray<Group.Separation>
  /** The number of instances that share a group's process. They do not count toward `limit`. */
  readonly members?: number
  onWork?: ((from: Pick<StartSpec, "name" | "version">, report: WorkReport) => void) | undefined
  groupListener?: Group.Listener | undefined
  /** Stops all instances and host processes and cleans up after them. */
  close(): Promise<void>
}

/** A log line written by a function. */
export interface Log {
  readonly instance: string
  readonly name: string
  readonly version: string
  /** The call that wrote the line, if known. */
  readonly callId: string | undefined
  readonly level: "debug" | "info" | "warn" | "error"
  readonly text: string
  /** Milliseconds since the Unix epoch, from the worker's clock. */
  readonly at: number
  /** Number of preceding lines that were dropped by rate limiting. */
  readonly dropped: number
}

/** A placeholder line that exists only to report a `dropped` count. */
export const loss = { level: "warn", text: "" } as const

/** The log messages under which a node records function output and function errors. */
export const logged = { line: "a function wrote a line", failure: "a function failed" } as const

export const isStartError = (value: unknown): value is StartError => value instanceof StartError
