/** Checks a history of key-value calls against the guarantees in the manual. It knows nothing about the replication.
 *
 * Every put has a unique value, and increments add 1. */
import type * as KvLink from "../../../src/contract/protocol/KvLink.ts"

export interface Call {
  /** Whether pauses had left its node without any other holder. */
  isCutOff?: boolean
  /** Whether it must be current even on a node that is cut off, as every read must unless it asks for the local copy. */
  readonly isStrict?: boolean | undefined
  readonly kind: "get" | "put" | "delete" | "increment"
  readonly key: string
  readonly startedAt: number
  /** Infinity if the outcome is unknown. */
  endedAt: number
  /** The value that was written or read, or the counter after an increment. */
  value: string | null
  readonly ifVersion?: string | null | undefined
  version?: string
  rejection?: KvLink.Failure["reason"]
  /** Names the side of a partition on which the call ran. */
  side?: string | undefined
}

export interface Outcome {
  /** Whether a recovery allowed two sides to write. */
  readonly mayDiverge: boolean
  readonly final: ReadonlyMap<string, string>
  /** How many deletions the store remembers in a conflict, and when each deletion ended. */
  readonly tombstones: number
  readonly deletedAt: ReadonlyArray<number>
  /** The reported conflicts, by key. */
  readonly discarded: ReadonlyMap<string, ReadonlyArray<string | null>>
}

const isAcknowledged = (call: Call) => call.endedAt < Infinity
const show = (call: Call) =>
  `${call.kind} ${call.key} = ${call.value} (${call.startedAt.toFixed(1)} to ${call.endedAt.toFixed(1)})`

const isConnected = (read: Call, write: Call) =>
  read.isCutOff !== true && (read.side === undefined || write.side === undefined || write.side === read.side)

/** The writes that a read must see. A cut-off node need not see the other side's. */
const before = (read: Call, writes: ReadonlyArray<Call>) =>
  writes.filter((write) => write.endedAt < read.startedAt && (read.isStrict === true || isConnected(read, write)))

const canRead = (read: Call, writes: ReadonlyArray<Call>): boolean => {
  const seen = before(read, writes)
  const started = writes.filter((write) => write.startedAt <= read.endedAt)
  if (writes[0]?.kind === "increment") {
    return Number(read.value) <= started.length && seen.every((write) => Number(write.value) <= Number(read.value))
  }
  const latestStart = Math.max(...seen.map((write) => write.startedAt))
  return (read.value === null && seen.length === 0) ||
    started.some((write) => write.value === read.value && write.endedAt >= latestStart)
}

/** A holder that is cut off may keep a batch that the others have discarded, although a retry then failed its condition. */
const sawDiscardedBatch = (read: Call, calls: ReadonlyArray<Call>): boolean =>
  read.isStrict !== true &&
  calls.some((put) =>
    put.kind === "put" && put.value === read.value && put.rejection === "condition-failed" &&
    put.startedAt <= read.endedAt && !isConnected(read, put)
  )

function* checkAtomicity(calls: ReadonlyArray<Call>, writes: ReadonlyArray<Call>): Generator<string> {
  const done = writes.filter(isAcknowledged)
  for (const write of done) {
    const others = done.filter((other) => other !== write)
    if (write.kind === "increment") {
      const isRepeated = others.some((other) =>
        other.value === write.value || (other.endedAt < write.startedAt && Number(other.value) > Number(write.value))
      )
      if (isRepeated) yield `[atomic] ${show(write)} missed an earlier increment`
      if (Number(write.value) > writes.filter((other) => other.startedAt <= write.endedAt).length) {
        yield `[once] ${show(write)} counts more increments than were made`
      }
    } else if (write.ifVersion !== undefined && others.some((other) => other.ifVersion === write.ifVersion)) {
      yield `[atomic] ${show(write)} is not the only write over version ${write.ifVersion}`
    }
  }
  for (const call of calls) {
    if (call.rejection === "condition-failed" && !writes.some((write) => write.ifVersion === call.ifVersion)) {
      if (done.some((write) => write.version === call.ifVersion)) yield `[atomic] ${show(call)} lost to no other write`
    }
  }
}

/** Returns the violations. Each names its property in brackets. */
export function* check(
  history: ReadonlyArray<Call>,
  { deletedAt, discarded, final, mayDiverge, tombstones }: Outcome
): Generator<string> {
  for (const [key, calls] of Map.groupBy(history, (call) => call.key)) {
    const writes = calls.filter((call) => call.kind !== "get" && call.rejection === undefined)
    const last = (value: string | null): Call => ({ kind: "get", key, value, startedAt: 1e15, endedAt: 1e15 })
    const kept = [final.get(key) ?? null, ...mayDiverge ? discarded.get(key) ?? [] : []]
    const isCounter = writes[0]?.kind === "increment"
    const isKept = isCounter
      ? kept.reduce((sum, value) => sum + Number(value), 0) >= writes.filter(isAcknowledged).length
      : kept.some((value) => canRead(last(value), writes))
    const deletion = writes.find((write) => write.kind === "delete")
    const isForgotten = mayDiverge && deletion !== undefined &&
      deletedAt.filter((at) => at > deletion.startedAt).length > tombstones
    if (!isKept && !isForgotten) {
      yield `[durable] ${key} ended as ${kept.join(" and ")} after ${writes.slice(-3).map(show).join(", ")}`
    }
    if (mayDiverge) continue
    if (isCounter && Number(kept[0]) > writes.length) yield `[once] ${key} is ${kept[0]} after ${writes.length} calls`
    yield* checkAtomicity(calls, writes)
    for (const read of calls) {
      if (read.kind === "get" && isAcknowledged(read) && !canRead(read, writes) && !sawDiscardedBatch(read, calls)) {
        yield `[${read.isStrict ? "strict" : "fresh"}] ${show(read)} after ${
          before(read, writes).slice(-2).map(show).join(", ")
        }`
      }
    }
  }
}
