/** Decides how large a group's process may grow, and which members leave it when it is busy or full. PURE. */
import type * as Group from "../../../../contract/protocol/Group.ts"
import { slackMb } from "../../channel/GroupControl.ts"

/** The memory of a group's process without members, and of a member that has never been loaded. */
export const hostMb = 56
export const unknownMemberMb = 1
/** For calls that take less time than this, the gateway is the bottleneck, so another core would not help. */
const minCostMs = 0.2
const dominantShare = 0.5
const busyShare = 0.7
/** A process with less load than this can take members from a busy one. */
export const calmShare = 0.3
/** A process takes no more members once they use this share of their limit. */
export const fullShare = 0.75
/** A process is replaced once its unloaded members still hold this much. */
export const maxStrandedMb = 64

/** Returns the limit that V8 and the kernel enforce, and the lower one at which members start to leave. */
export const limitsOf = (nodeMb: number): { readonly hardMb: number; readonly softMb: number } => {
  const hardMb = Math.round(Math.max(256, Math.min(2048, 0.6 * nodeMb)))
  return { hardMb, softMb: Math.round(0.75 * hardMb) }
}

/** One function's resource usage within its group. */
export interface Usage {
  readonly version: string
  /** Its share of the event loop's time, and its calls, in the latest window. */
  readonly share: number
  readonly calls: number
  readonly memoryMb: number
  /** The part of `memoryMb` that is only a guess. */
  readonly guessedMb: number
  readonly limitMb: number
}

export type Relief<A> =
  | { readonly _tag: "None" }
  /** These members of one version get instances of their own. */
  | {
    readonly _tag: "Separate"
    readonly members: ReadonlyArray<A>
    readonly cause: Group.Cause
    readonly detail: string
  }
  /** This member probably has too much memory. Restarting it shows whether that is true. */
  | { readonly _tag: "Weigh"; readonly member: A; readonly detail: string }
  /** These members move to another process of the group. */
  | { readonly _tag: "Split"; readonly members: ReadonlyArray<A> }

const none = { _tag: "None" } as const

const sum = <A>(all: ReadonlyArray<A>, of: (each: A) => number): number =>
  all.reduce((total, each) => total + of(each), 0)

/** Picks every other member in order of weight, which takes about half of the total. */
const half = <A>(members: ReadonlyArray<A>, weigh: (member: A) => number): ReadonlyArray<A> =>
  members.filter((each) => weigh(each) > 0).sort((a, b) => weigh(b) - weigh(a)).filter((_, at) => at % 2 === 1)

/** `total` is the share of all members in a window of `ms`. */
export const relieveLoad = <A extends Usage>(
  members: ReadonlyArray<A>,
  { ms, total }: { readonly total: number; readonly ms: number }
): Exclude<Relief<A>, { readonly _tag: "Weigh" }> => {
  if (total < dominantShare) return none
  const isCostly = (some: ReadonlyArray<A>, share: number) => share * ms >= minCostMs * sum(some, ({ calls }) => calls)
  for (const copies of Map.groupBy(members, ({ version }) => version).values()) {
    const share = sum(copies, (each) => each.share)
    if (share < dominantShare || !isCostly(copies, share)) continue
    const detail = `it used ${Math.round(100 * share)}% of the group's time`
    return { _tag: "Separate", members: copies, cause: "busy", detail }
  }
  if (total < busyShare || !isCostly(members, total)) return none
  const calls = sum(members, (each) => each.calls)
  return { _tag: "Split", members: half(members, (each) => each.share + each.calls / Math.max(1, calls)) }
}

/** `totalMb` is the live memory of the process, and `softMb` its limit. */
export const relieveMemory = <A extends Usage>(
  members: ReadonlyArray<A>,
  { softMb, totalMb }: { readonly totalMb: number; readonly softMb: number }
): Relief<A> => {
  const bySize = members.toSorted((a, b) => b.memoryMb - a.memoryMb)
  const blame = (member: A, thresholdMb: number, limit: string): Relief<A> => {
    const detail = `it used about ${Math.round(member.memoryMb)} MiB, ${limit}`
    return member.memoryMb - member.guessedMb >= thresholdMb
      ? { _tag: "Separate", members: [member], cause: "memory", detail }
      : { _tag: "Weigh", member, detail }
  }
  const over = bySize.find(({ limitMb, memoryMb }) => memoryMb > limitMb + slackMb)
  if (over !== undefined) return blame(over, over.limitMb, `but its limit is ${over.limitMb} MiB`)
  const [largest] = bySize
  if (largest === undefined || totalMb <= softMb) return none
  const thresholdMb = bySize.length === 1 ? 0 : totalMb / 8
  return largest.memoryMb >= thresholdMb
    ? blame(largest, thresholdMb, `and the group reached its limit of ${softMb} MiB`)
    : { _tag: "Split", members: half(half(bySize, (each) => each.memoryMb), (each) => each.memoryMb) }
}
