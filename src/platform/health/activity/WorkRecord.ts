/** The record of one kind of a version's work: its tally since the record began, and its recent minutes. PURE. */
import * as Work from "../../../contract/protocol/Work.ts"
import * as Minutes from "./Minutes.ts"

type Minute = Work.Counts & { readonly minute: number }

export interface WorkRecord extends Work.Tally {
  readonly minutes: ReadonlyArray<Minute>
}

export const sum = (all: ReadonlyArray<Work.Counts>): Work.Counts => ({
  succeeded: all.reduce((total, { succeeded }) => total + succeeded, 0),
  failed: all.reduce((total, { failed }) => total + failed, 0)
})

export const recent = (self: WorkRecord | undefined, now: number): ReadonlyArray<Minute> =>
  self?.minutes.filter(({ minute }) => minute >= Minutes.numberOf(now) - Minutes.recent) ?? []

/** Nearly every call has a body, so bodies are on record only once one has stalled. */
const isKept = ({ failed, kind }: Work.Tally): boolean => kind !== "body" || failed > 0

export const addAll = (
  records: ReadonlyArray<WorkRecord>,
  tallies: ReadonlyArray<Work.Tally>,
  now: number
): ReadonlyArray<WorkRecord> =>
  records.length === 0 && !tallies.some(isKept) ? records : Work.merge(records, tallies).filter(isKept).map((total) => {
    const minute = Minutes.numberOf(now)
    const rows = recent(records.find(({ kind }) => kind === total.kind), now)
    const added = [...rows.filter((row) => row.minute === minute), ...tallies.filter(({ kind }) => kind === total.kind)]
    const earlier = rows.filter((row) => row.minute < minute)
    return { ...total, minutes: added.length === 0 ? earlier : [...earlier, { minute, ...sum(added) }] }
  })
