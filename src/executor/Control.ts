/** Control messages between the node process, executor hosts and worker threads. Calls use each worker's own socket
 * instead.
 *
 * Messages from a worker must be validated, because user code can post to the same port. */
import type * as Executor from "../functions/protocol/Executor.ts"

/** Log lines are truncated to this many characters. */
export const MaxLine = 8192
/** The sustained log rate and the burst size for each worker. */
export const LinesPerSecond = 200
export const LineBurst = 1000
/** Error messages are truncated to this many characters. */
export const MaxMessage = 4096

/** Sent by the node process to a host. */
export type ToHost =
  | {
    readonly _tag: "Spawn"
    readonly id: number
    readonly path: string
    readonly memoryMb: number
    readonly nice: number
  }
  /** Starts enforcing the memory limit of a worker that has become an instance. */
  | { readonly _tag: "Assign"; readonly id: number; readonly memoryMb: number }
  | { readonly _tag: "Kill"; readonly id: number }

export interface Line {
  readonly callId: string | undefined
  readonly level: Executor.Log["level"]
  readonly text: string
  readonly at: number
  readonly dropped: number
}

/** Sent by a host to the node process. */
export type ToAgent =
  | { readonly _tag: "Ready"; readonly id: number }
  /** The host has run out of threads or file descriptors. */
  | { readonly _tag: "Full"; readonly id: number; readonly message: string }
  | { readonly _tag: "Line"; readonly id: number; readonly line: Line }
  /** After an uncaught exception, the worker finishes its calls and takes no new ones. */
  | { readonly _tag: "Retired"; readonly id: number; readonly cause: string }
  | {
    readonly _tag: "Exit"
    readonly id: number
    readonly kind: "crashed" | "out-of-memory"
    readonly message: string
  }

/** A stream opened with the `isIdle` head asks whether the worker has background work. If not, the response trailer
 * is `idle`. */
export const isIdle = "{\"isIdle\":true}"
export const idle = "idle"

/** Sent by a worker to its host. */
export type FromWorker =
  | { readonly _tag: "Ready" }
  | { readonly _tag: "Line"; readonly line: Line }
  | { readonly _tag: "Retired"; readonly cause: string }
  /** A child process started or exited. */
  | { readonly _tag: "Child"; readonly pid: number; readonly runs: boolean }

export interface WorkerData {
  /** The Unix socket to listen on. */
  readonly path: string
  /** The thread's `nice` level while it boots. The level is 0 if a call is waiting for this worker. */
  readonly nice: number
  /** See `WorkerSource`. */
  readonly sources: Readonly<Record<string, string>>
}

/** The head of a worker's first stream, which names the function to load. */
export interface StartHead {
  readonly name: string
  readonly version: string
  readonly bundlePath: string
  readonly env: Readonly<Record<string, string>>
  readonly nice: number
  readonly memoryMb: number
}
