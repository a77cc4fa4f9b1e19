/** The unit that CI selects, measures and reruns: one test file, or one command. */
import type { CommandLine } from "../Privileges.ts"
import type * as Programs from "../Programs.ts"

/** `full` includes the gate, or longer forms of its tasks. Tasks without a level run only when they are named. */
export type Level = "gate" | "full" | "extended"

/**
 * - `compute` uses virtual time or none, so it runs at the lowest priority, in the gaps that the others leave.
 * - `processes` starts real processes or opens sockets, and needs the installed package.
 * - `exclusive` does too, but measures the machine or fills it, so it runs alone.
 */
export type Kind = "compute" | "processes" | "exclusive"

/**
 * - `offline` has its own PID and network namespaces, with only a loopback interface.
 * - `online` installs packages, so it keeps the machine's network.
 * - `host` manages containers or services, and has no namespace of its own.
 */
export type Access = "offline" | "online" | "host"

export interface Task {
  readonly id: string
  readonly suite: string
  readonly levels: ReadonlyArray<Level>
  readonly kind: Kind
  readonly access: Access
  /** The file, for a task that vitest runs. Several such tasks can share a process. */
  readonly file?: string
  /** Returns the command for a job with these files. */
  readonly command: (files: ReadonlyArray<string>) => CommandLine
  readonly env?: Readonly<Record<string, string>>
  /** The suite's files share an expensive set-up, so they form one job. */
  readonly isIndivisible?: boolean
  /** Starts before longer tasks, because it fails most often. */
  readonly isUrgent?: boolean
  /** The module whose imports select a command for `--changed`. */
  readonly entry?: string
  readonly needs: ReadonlyArray<Programs.Name>
  /** For a task that takes longer than the usual limit. */
  readonly timeoutMs?: number
}
