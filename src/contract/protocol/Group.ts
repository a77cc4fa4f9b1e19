/** Describes the members that have left their group, and the failures of a group's process. PURE. */

/** Why a member runs in instances of its own.
 * - `blocking`: it blocked the event loop.
 * - `memory`: it exceeded its memory limit, or used the most memory when the group exceeded its own.
 * - `exit`: it called `process.exit`.
 * - `exception`: it threw an uncaught exception.
 * - `crash`: the group's process died while it was running.
 * - `busy`: it used most of a busy group's time. This is not a fault.
 * - `unshareable`: it needs something that a group cannot provide. This is not a fault either. */
export const causes = ["blocking", "memory", "exit", "exception", "crash", "busy", "unshareable"] as const
export type Cause = typeof causes[number]

/** A version that one node runs outside its group. */
export interface Separation {
  readonly name: string
  readonly version: string
  readonly group: string
  readonly cause: Cause
  /** Describes the cause, as in "it blocked the event loop for 2 s". It never quotes the function's output. */
  readonly detail: string
}

export const describe = ({ detail, group, name }: Separation): string =>
  `${name} runs outside the group ${group}, because ${detail}`

export const isFault = (cause: Cause): boolean => cause !== "busy" && cause !== "unshareable"

/** A group's process has stalled or died, and its members start again in a new one. */
export interface Failure {
  readonly group: string
  readonly cause: string
  readonly members: number
}

export interface Listener {
  readonly onSeparation: (separation: Separation) => void
  readonly onFailure: (failure: Failure) => void
  /** Receives the output that belongs to no member. */
  readonly onLine: (group: string, text: string) => void
}
