/** The settings and reports of a group's process. `Requests` describes the connection that its members share. PURE. */

/** The settings of a group's process. */
export interface Settings {
  /** The heap and buffers that the members may use together, in MiB. */
  readonly limitMb: number
  /** How long the process's `Marker` follows the running member. */
  readonly markMs: number
}

/** The contents of a `Marker`, as two 32-bit integers in this order. */
export interface Marks {
  readonly member: number
  /** The stream of the latest call that has started and is not `isRepeatable`. */
  readonly started: number
}

export const isRepeatable = (method: string): boolean => method === "GET" || method === "HEAD"

/** Returns the path of the `Marker` of the process that listens on `socketPath`. */
export const markerOf = (socketPath: string): string => `${socketPath}.marker`

/** The error code of a `Load` stream whose member must run alone. The message says why. */
export const unshareable = "unshareable"
export const tooSlow = "too-slow"
/** The error code of a `Load` stream that timed out while waiting for a core. Another attempt gets more time. */
export const starved = "starved"

/** How long the thread pool may make no progress. */
export const poolBlockedMs = 3000

/** Members have positive IDs. */
export const noMember = 0

type Amounts = ReadonlyArray<readonly [member: number, amount: number]>

/** Sent by a group's process to the node. */
export type Report =
  /** The member has called `process.exit`, and is unloaded. */
  | { readonly _tag: "Exited"; readonly member: number; readonly code: number }
  /** The member has thrown an uncaught exception, and only finishes its calls. */
  | { readonly _tag: "Threw"; readonly member: number; readonly message: string }
  | { readonly _tag: "Unshareable"; readonly member: number; readonly message: string }
  /** The member must start again, because a shared object changed while it ran. */
  | { readonly _tag: "Outdated"; readonly member: number }
  /** Like `Stalled`, for the thread pool. */
  | { readonly _tag: "PoolBlocked"; readonly member: number; readonly started: number }
  /** The event loop has become stuck, or has recovered. The member is to blame if the process dies now. */
  | { readonly _tag: "Running"; readonly member: number }
  /** The member keeps delaying the others. */
  | { readonly _tag: "Blocking"; readonly member: number }
  /** The process has given up on its event loop. It starts no call after the stream `started`; see `isStarted`. */
  | { readonly _tag: "Stalled"; readonly member: number; readonly started: number; readonly isOutOfMemory: boolean }
  /** The busiest members' shares of the last `ms`, and the share of all members. */
  | { readonly _tag: "Usage"; readonly shares: Amounts; readonly total: number; readonly ms: number }
  /** The largest members' sizes, and the memory that is in use, in MiB. `guesses` has their shares of the memory whose
   * owner is unknown. `weighed` is the latest member that was unloaded with `isWeighed`. */
  | {
    readonly _tag: "Sizes"
    readonly sizes: Amounts
    readonly guesses: Amounts
    readonly total: number
    readonly weighed: number
    /** True for the second measurement after that unload. */
    readonly isRecheck?: boolean
  }

/** The most members that a report lists. */
export const maxListed = 256
/** Sizes are estimates, so a member may exceed its memory limit by this much. */
export const slackMb = 16

/** Compares the low 32 bits of two stream IDs. */
export const isStarted = (stream: number, started: number): boolean => ((stream - started) | 0) <= 0

const isAmount = (value: unknown): value is number => typeof value === "number" && value >= 0 && value < 2 ** 48
const isInteger = (value: unknown): value is number => Number.isSafeInteger(value)
const isAmounts = (value: unknown): value is Amounts =>
  Array.isArray(value) && value.length <= maxListed &&
  value.every((pair) => Array.isArray(pair) && isAmount(pair[0]) && isAmount(pair[1]))

/** Validates a report and drops unknown fields. */
export const parse = (value: unknown, maxMessage: number): Report | undefined => {
  if (typeof value !== "object" || value === null) return undefined
  const fields: Readonly<Record<string, unknown>> = { ...value }
  const { _tag, code, guesses, isOutOfMemory, member, message, ms, shares, sizes, started, total, weighed } = fields
  if (_tag === "Usage" && isAmounts(shares) && isAmount(total) && isAmount(ms)) return { _tag, shares, total, ms }
  if (_tag === "Sizes" && isAmounts(sizes) && isAmounts(guesses) && isAmount(total) && isAmount(weighed)) {
    return { _tag, sizes, guesses, total, weighed, ...fields["isRecheck"] === true && { isRecheck: true } }
  }
  if (!isInteger(member)) return undefined
  if (_tag === "Running" || _tag === "Blocking" || _tag === "Outdated") return { _tag, member }
  if (_tag === "PoolBlocked" && isInteger(started)) return { _tag, member, started }
  if (_tag === "Exited" && isInteger(code)) return { _tag, member, code }
  if (_tag === "Stalled" && isInteger(started)) return { _tag, member, started, isOutOfMemory: isOutOfMemory === true }
  return (_tag === "Threw" || _tag === "Unshareable") && typeof message === "string"
    ? { _tag, member, message: message.slice(0, maxMessage) }
    : undefined
}
