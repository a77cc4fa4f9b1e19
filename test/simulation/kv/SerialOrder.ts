/** Checks that a history of commits and single writes is strictly serializable.
 *
 * The versions only suggest an order. The check replays the writes in that order on a map, and then requires that every
 * call saw the map's values, and took effect between its start and its end. */

export interface Cell {
  readonly value: string
  readonly version: string
}

/** A key's cell as a call read it. Null if the key was missing. */
export type Reading = readonly [key: string, cell: Cell | null]

export type Change =
  | { readonly kind: "put"; readonly key: string; readonly value: string }
  | { readonly kind: "delete"; readonly key: string }
  | { readonly kind: "increment"; readonly key: string }

export type Result =
  /** `count` is the result of a single increment. */
  | { readonly _tag: "Applied"; readonly version: string; readonly count?: number | undefined }
  /** It changed nothing. All of its readings were current, or those before `conflict` were, and that one was not. */
  | { readonly _tag: "Observed"; readonly conflict?: number | undefined }
  /** A consistent read of one key, which may also see a write that is never acknowledged. */
  | { readonly _tag: "Read" }
  /** It changed nothing, and proves nothing. */
  | { readonly _tag: "Dropped" }

export interface Call {
  readonly name: string
  readonly readings: ReadonlyArray<Reading>
  readonly changes: ReadonlyArray<Change>
  readonly startedAt: number
  /** Infinity if its caller never learned the result. */
  readonly endedAt: number
  readonly result: Result
}

type State = ReadonlyMap<string, Cell>

interface Write {
  readonly call: Call
  readonly version: string
  readonly count?: number | undefined
}

const sequenceOf = ({ version }: Write): number => Number(version.slice(version.lastIndexOf(".") + 1))

const show = ({ endedAt, name, startedAt }: Call): string =>
  `${name} (${startedAt.toFixed(1)} to ${endedAt.toFixed(1)})`

const holds = (state: State, [key, cell]: Reading): boolean =>
  state.get(key)?.version === cell?.version && state.get(key)?.value === cell?.value

const apply = (state: State, { call, version }: Write): State => {
  const next = new Map(state)
  for (const change of call.changes) {
    const { key } = change
    if (change.kind === "delete") next.delete(key)
    else if (change.kind === "put") next.set(key, { value: change.value, version })
    else next.set(key, { value: String(Number(next.get(key)?.value ?? 0) + 1), version })
  }
  return next
}

/** Returns the state before each write, and after the last. */
function* replay(writes: ReadonlyArray<Write>): Generator<string, ReadonlyArray<State>> {
  let state: State = new Map()
  const states = [state]
  for (const [index, write] of writes.entries()) {
    const { call, count } = write
    const outdated = call.readings.find((reading) => !holds(state, reading))
    if (outdated !== undefined) {
      const [key, cell] = outdated
      yield `[serializable] ${show(call)} read ${key} as ${cell?.value}, but applied over ${state.get(key)?.value}`
    }
    const overtaken = writes.slice(index + 1).find((later) => later.call.endedAt < call.startedAt)
    if (overtaken !== undefined) yield `[real-time] ${show(call)} applied before ${show(overtaken.call)}`

    state = apply(state, write)
    states.push(state)
    if (count !== undefined && call.changes.some(({ key }) => state.get(key)?.value !== String(count))) {
      yield `[serializable] ${show(call)} counted ${count}`
    }
  }
  return states
}

const explains = (state: State, { readings, result }: Call): boolean => {
  const conflict = result._tag === "Observed" ? result.conflict : undefined
  return readings.findIndex((reading) => !holds(state, reading)) === (conflict ?? -1)
}

/** Whether a read may have seen a batch that was later discarded. */
const isUnacknowledged = (read: Call, calls: ReadonlyArray<Call>, writes: ReadonlyArray<Write>): boolean =>
  read.readings.every(([key, cell]) =>
    !writes.some(({ version }) => version === cell?.version) &&
    calls.some(({ changes, endedAt, startedAt }) =>
      startedAt <= read.endedAt && endedAt >= read.startedAt &&
      changes.some((change) => change.key === key && (change.kind === "delete") === (cell === null))
    )
  )

/** Gives each call that changed nothing the earliest state that explains it, which leaves the most room for later calls. */
function* place(calls: ReadonlyArray<Call>, writes: ReadonlyArray<Write>, states: ReadonlyArray<State>) {
  const positions = new Map(writes.map(({ call }, index) => [call, index + 1]))
  const readers = calls.filter(({ result }) => result._tag === "Observed" || result._tag === "Read")

  for (const call of readers.sort((a, b) => a.startedAt - b.startedAt)) {
    const first = Math.max(0, ...[...positions].map(([other, at]) => other.endedAt < call.startedAt ? at : 0))
    const next = writes.findIndex((write) => write.call.startedAt > call.endedAt)
    const last = next < 0 ? writes.length : next
    const position = states.findIndex((state, at) => at >= first && at <= last && explains(state, call))

    if (call.result._tag === "Observed" && position >= 0) positions.set(call, position)
    else if (call.result._tag === "Observed") yield `[serializable] no state during ${show(call)} explains its result`
    else if (position < 0 && !isUnacknowledged(call, calls, writes)) yield `[strict] ${show(call)} is outdated`
  }
}

/** Returns the violations. Each names its property in brackets. */
export function* check(calls: ReadonlyArray<Call>, final: ReadonlyMap<string, string>): Generator<string> {
  const writes = calls.flatMap((call): Array<Write> => call.result._tag === "Applied" ? [{ ...call.result, call }] : [])
    .sort((a, b) => sequenceOf(a) - sequenceOf(b))
  const states = yield* replay(writes)
  yield* place(calls, writes, states)

  for (const key of new Set(calls.flatMap(({ changes }) => changes.map(({ key }) => key)))) {
    const expected = states.at(-1)?.get(key)?.value
    if (final.get(key) !== expected) yield `[whole] ${key} ended as ${final.get(key)} instead of ${expected}`
  }
}
