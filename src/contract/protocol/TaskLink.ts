/** The tasks that the control plane runs through its gateway. A task is a command that runs in a
 * version's directory: a release command, a one-off command or a background process. PURE. */
import type { Manifest } from "../Manifest.ts"

export interface Invocation {
  /** A shell command line. Default: the app's start command, or with the label `release`, the export of that name. */
  readonly command: string | undefined
  /** The task is stopped after running this long. */
  readonly timeoutMs?: number | undefined
  /** The prefix of the task's log lines. Without a label, the output is not logged. */
  readonly label?: string | undefined
  /** The job that the task's log lines belong to. */
  readonly callId?: string | undefined
  /** Names the task's standard input, so that a client can write to it. Without it, the input is empty. */
  readonly input?: string | undefined
  /** Whether the command opens a terminal. Its input may then contain `resize` messages. */
  readonly isTerminal?: boolean | undefined
  /** The streams whose secrets are not masked. Log lines are masked regardless. */
  readonly unmasked?: ReadonlyArray<Output["stream"]> | undefined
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
  /** The outcome, such as "exited with code 1". */
  readonly message: string
  /** Names the data that the command wrote outside the volume, and says how to keep it. */
  readonly warning?: string
  /** Whether masking changed the output. */
  readonly isMasked?: boolean
  /** Whether an unmasked stream had a secret. */
  readonly isExposed?: boolean
  /** How many bytes of its input the command read. */
  readonly inputRead?: number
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
  /** Fills the new paths of a function's volume with the files of its running instance. */
  | { readonly _tag: "Inherit"; readonly name: string; readonly paths: ReadonlyArray<string> }
  /** Replaces the instances of a function, one at a time. */
  | { readonly _tag: "Replace"; readonly name: string }

export type Event =
  /** The command has been spawned, or an instance has been replaced. */
  | { readonly _tag: "Started" }
  | { readonly _tag: "Output" } & Output

/** A piece of input that sets the terminal's size instead of being typed. It follows xterm's in-band report. */
export const resize = (rows: number, columns: number): string => `\u001b[48;${rows};${columns}t`

/** Returns the rows and columns if a whole piece of input is a `resize` message. */
export const readResize = (text: string): readonly [string, string] | undefined => {
  const [, rows, columns] = text.startsWith("\u001b") ? /^\[48;(\d{1,4});(\d{1,4})t$/.exec(text.slice(1)) ?? [] : []
  return rows === undefined || columns === undefined ? undefined : [rows, columns]
}

export const stopped: Exit = { kind: "stopped", code: 1, message: "was stopped" }

export const failed = (message: string): Exit => ({ kind: "failed", code: 1, message })
