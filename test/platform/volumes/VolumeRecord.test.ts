import { expect, it } from "vitest"
import { hourMs, intactFirst, Reason, retain, type Snapshot } from "../../../src/platform/volumes/VolumeRecord.ts"

const take = (minute: number, reason: Reason): Snapshot => ({
  index: String(minute).padStart(64, "0"),
  at: minute * 60_000,
  bytes: 1,
  reason
})
const series = (length: number, reason: Reason) => Array.from({ length }, (_, at) => take(10 + at, reason))
const keep = (taken: ReadonlyArray<Snapshot>) => taken.reduce<ReadonlyArray<Snapshot>>(retain, [])

it.each(Reason.literals)("keeps the hour's snapshot through many %s snapshots", (reason) => {
  expect(keep([take(1, "hourly"), ...series(40, reason)])).toContainEqual(take(1, "hourly"))
})

it.each(Reason.literals)("keeps the previous backup's snapshot when a %s snapshot follows", (reason) => {
  expect(keep([take(1, "hourly"), take(2, "hourly"), take(3, reason)])).toContainEqual(take(2, "hourly"))
})

it("keeps manual snapshots and a bounded history through a backup every minute", () => {
  const manual = [take(1, "manual"), take(2, "manual")]
  const kept = keep([...manual, ...series(8 * 24 * 60 - 10, "hourly")])
  expect(kept.slice(-2)).toEqual(manual.toReversed())
  expect(kept.filter(({ at }) => at % hourMs === 0)).toHaveLength(24)
  expect(kept).toHaveLength(3 + 24 + 6 + manual.length)
})

const damaged = (minute: number): Snapshot => ({ ...take(minute, "hourly"), damaged: 1, omitted: 1 })

const unopened = (minute: number, reason: Reason): Snapshot =>
  reason === "import" ? { ...take(minute, reason), hasJournals: true } : take(minute, reason)

it.each(["move", "replaced", "import"] as const)("keeps the last intact snapshot before a %s snapshot", (reason) => {
  const later = Array.from({ length: 400 }, (_, hour) => damaged(60 * (hour + 1)))
  const kept = keep([take(1, "hourly"), unopened(2, reason), ...later])
  expect(kept).toContainEqual(take(1, "hourly"))
  expect(kept).toHaveLength(24 + 5 + 2)
})

it.each(["move", "replaced", "import"] as const)("restores a %s snapshot only if no damage is known", (reason) => {
  const intact = take(1, "hourly")
  const unchecked = unopened(3, reason)
  expect(intactFirst([unchecked, damaged(2), intact])[0]).toBe(intact)
  expect(intactFirst([damaged(4), unchecked, intact])[0]).toBe(intact)
  expect(intactFirst([unchecked, intact, damaged(0)])[0]).toBe(unchecked)
})

it.each([{ isUncopied: true }, { isAtomic: false }, { omitted: 1 }] as const)(
  "keeps the last sound snapshot through weeks of flawed ones (%j)",
  (flaw) => {
    const flawed = Array.from({ length: 400 }, (_, hour) => ({ ...take(60 * (hour + 1), "hourly"), ...flaw }))
    expect(keep([take(1, "hourly"), ...flawed])).toContainEqual(take(1, "hourly"))
  }
)
