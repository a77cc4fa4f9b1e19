/** The record that a copy keeps about itself, and the rules that tell an outdated copy from a diverged one. PURE. */
import * as Schema from "effect/Schema"
import * as Version from "../../library/cluster/state/Version.ts"
import { Layout } from "./Layout.ts"

export const History = Schema.Struct({
  version: Version.Version,
  /** The positions that this history supersedes, latest first: a whole `TERM`, a complete copy at `TERM:SEQUENCE`, or
   * one incomplete copy at `TERM:SEQUENCE:COPY`. */
  marks: Schema.Array(Schema.String),
  /** The marks of each copy's last terms, latest first. They outlast `marks`, so that a copy is still recognized after any
   * number of terms without it. */
  lastSeen: Schema.optional(Schema.Array(Schema.Struct({ copy: Schema.String, mark: Schema.String })))
})
export type History = typeof History.Type

export const CopyState = Schema.Struct({
  copy: Schema.String,
  /** The copy accepts nothing from a lower term. */
  promised: Schema.Finite,
  /** The later layouts that it has agreed to, any of which may have taken effect. */
  proposed: Schema.Array(Layout),
  /** The last term in which it was active. */
  layout: Schema.optional(Layout),
  /** The sequence number of its last batch. */
  sequence: Schema.Finite,
  /** The history before this term. An incomplete copy has none, so a key that it lacks never counts as deleted. */
  history: Schema.optional(History),
  /** Whether the file has been open since the term began. It then has every write that the term acknowledged. */
  isOpenSinceTerm: Schema.Boolean
}).pipe(Schema.encodeKeys({ isOpenSinceTerm: "isWarm" }))
export type CopyState = typeof CopyState.Type

export const noHistory: History = { version: { ...Version.initial, origin: 0 }, marks: [] }

const maxMarks = 512
const maxLastSeen = 64
/** A copy may have been named in its last terms without starting them. */
const marksPerCopy = 3

type LastSeen = NonNullable<History["lastSeen"]>

const trim = (entries: LastSeen): LastSeen =>
  entries.filter(({ copy }, at) => entries.slice(0, at).filter((each) => each.copy === copy).length < marksPerCopy)
    .slice(0, maxLastSeen)

const marksOf = ({ lastSeen = [], marks }: History): ReadonlyArray<string> => [
  ...marks,
  ...lastSeen.map(({ mark }) => mark)
]

export const isComplete = (state: CopyState | undefined): boolean => state?.history !== undefined

export const join = (a: History, b: History): History => ({
  version: Version.merge(a.version, b.version),
  marks: [...new Set([...b.marks.slice(0, 1), ...a.marks, ...b.marks])].slice(0, maxMarks),
  lastSeen: trim([...a.lastSeen ?? [], ...b.lastSeen ?? []])
})

/** A fenced copy's history, including its last term. `isFinal` says that the copy has all the writes that the term
 * acknowledged, so that a later batch on another copy can be dropped. */
export const historyOf = ({ copy, history, layout, sequence }: CopyState, isFinal = false): History => {
  if (layout === undefined) return noHistory
  if (history === undefined) return { ...noHistory, marks: [`${layout.id}:${sequence}:${copy}`] }
  const writers = sequence > Version.latest(history.version) ? [[layout.id, sequence] as const] : []
  const mark = isFinal ? layout.id : `${layout.id}:${sequence}`
  return {
    version: Version.merge({ ...noHistory.version, writers }, history.version),
    marks: [mark, ...history.marks].slice(0, maxMarks),
    lastSeen: trim([...layout.active.map((seat) => ({ copy: seat.copy, mark })), ...history.lastSeen ?? []])
  }
}

/** Whether a copy can be overwritten without losing an acknowledged write. */
export const supersedes = (history: History, { copy, layout, sequence }: CopyState): boolean => {
  if (layout === undefined || Version.covers(history.version, { writer: layout.id, sequence })) return true

  return marksOf(history).some((mark) => {
    const [term, last = Infinity, onlyCopy] = mark.split(":")
    if (term !== layout.id) return false
    return onlyCopy === undefined ? sequence <= Number(last) : onlyCopy === copy && sequence === Number(last)
  })
}

/** Whether a history continued from a complete copy at exactly this position. */
export const continuesAt = (history: History, { sequence, writer }: Version.Dot): boolean =>
  marksOf(history).includes(`${writer}:${sequence}`)

/** Whether a history continued from a term, so that its own writes came after all of that term's. */
export const continues = (history: History, term: string): boolean =>
  marksOf(history).some((mark) => mark.split(":", 1)[0] === term)

/** Whether a history went on without a write, although it has all that the write's term acknowledged. */
export const hasDropped = (history: History, write: Version.Dot): boolean =>
  !Version.covers(history.version, write) && marksOf(history).includes(write.writer)

/** Sorts complete copies first, and then the most recent. */
export const compare = (a: CopyState, b: CopyState): number =>
  Number(isComplete(b)) - Number(isComplete(a)) || (b.layout?.term ?? 0) - (a.layout?.term ?? 0) ||
  b.sequence - a.sequence
