/** The tasks that the control plane runs through its gateway. A task is a command that runs in a
 * version's directory: a release command, a one-off command or a background process. PURE. */
import type { Manifest } from "../Manifest.ts"

export interface Invocation {
  /** A shell command line. Default: the app's start command. */
  readonly command: string | undefined
  /** The task is stopped after running this long. */
  readonly timeoutMs?: number | undefined
  /** The prefix of the task's log lines. Without a label, the output is not logged. */
  readonly label?: string | undefined
  /** Names the task's standard input, so that a client can write to it. Without it, the input is empty. */
  readonly input?: string | undefined
}

export interface Output {
  readonly stream: "stdout" | "stderr"
  readonly data: Uint8Array
}

export interface Exit {
  /** `exited`: the command ended by itself. `failed`: it could not start, or exceeded its memory limit. */
  readonly kind: "exited" | "timeout" | "stopped" | "failed"
  /** The exit code as a shell reports it. It is 0 only if the task succeeded. */
  readonly code: number
  /** What happened, such as "exited with code 1". */
  readonly message: string
  /** Names the data that the command wrote outside the volume, and says how to keep it. */
  readonly warning?: string
}

export interface Run extends Invocation {
  readonly _tag: "Run"
  readonly manifest: Manifest
  readonly isStreamed: boolean
}

/** Data for a task's standard input. Empty data closes it. */
export interface Input {
  readonly input: string
  readonly data: Uint8Array
}

export type Request =
  | Run
  /** Stops everything that uses a function's volume. */
  | { readonly _tag: "Release"; readonly name: string }
  /** Replaces the instances of a function, one at a time. */
  | { readonly _tag: "Replace"; readonly name: string }

export type Event =
  /** The command has been spawned, or an instance has been replaced. */
  | { readonly _tag: "Started" }
  | { readonly _tag: "Output" } & Output

export const stopped: Exit = { kind: "stopped", code: 1, message: "was stopped" }

export const failed = (message: string): Exit => ({ kind: "failed", code: 1, message })
