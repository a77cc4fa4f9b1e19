/** Reads the entries of format 1 into today's shape. They stay stored as they are, beside any newer ones. PURE.
 *
 * That format has no counts and no common order, and does not record the end of a wait or a compensation. */
import type { Execution } from "./Execution.ts"
import * as History from "./History.ts"

interface Entry extends History.Entry {
  /** Marks a step inside an activity, a race or a compensation. A replay of the body may skip it. */
  readonly isInner?: true | undefined
}

export interface Converted {
  /** By `History.idOf`. */
  readonly entries: History.Entries
  /** The outcomes that a replay should reach, in order. */
  readonly ordered: ReadonlyArray<History.Entry>
  /** The IDs of the steps that may have a compensation. */
  readonly undoable: ReadonlyArray<string>
}

/** Returns the end of the wait for a signal or a timer, if a run has seen it. */
const toWaits = ({ at, callId, kind, name, until = Infinity }: Entry, settled: number): ReadonlyArray<Entry> => {
  if (kind === "timer") return until <= settled ? [{ kind: "wait", name, at: until, until }] : []
  const isSeen = kind === "signal" && (callId !== undefined || at <= settled)
  return isSeen ? [{ kind: "wait", name, at, until: at, signal: name }] : []
}

const timeOf = ({ at, kind, until = at }: Entry): number => kind === "failure" ? at : until

export const convert = ({ settled }: Execution, stored: ReadonlyMap<string, Entry>): Converted => {
  const old = settled === undefined ? [] : [...stored.values()].filter(({ count }) => count === undefined)
  const outcomes = [...old.filter(History.isOutcome), ...old.flatMap((entry) => toWaits(entry, settled ?? 0))]
    .sort((a, b) => timeOf(a) - timeOf(b) || History.byPosition(a, b))
    .map((entry, index, { length }): Entry => ({ outcome: {}, ...entry, position: index - length }))
  const ordered = outcomes.filter(({ isInner }) => isInner !== true)

  const hasSucceeded = (entry: Entry): boolean => {
    const result = entry.kind === "child" ? stored.get(History.idOf({ kind: "signal", name: entry.name })) : entry
    return (entry.kind === "activity" || entry.kind === "child") && result !== undefined && !History.hasFailed(result)
  }
  const timers = old.filter(({ kind }) => kind === "timer")
  const dropped = old.filter(({ kind }) => kind === "timeout")
    .map((entry): Entry => ({ kind: "timeout", name: History.idOf({ ...entry, kind: "activity" }), at: entry.at }))
  return {
    entries: new Map([...timers, ...dropped, ...outcomes].map((entry) => [History.idOf(entry), entry])),
    ordered,
    undoable: ordered.filter(hasSucceeded).map(History.idOf)
  }
}
