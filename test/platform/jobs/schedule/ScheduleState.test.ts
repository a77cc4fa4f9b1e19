import { describe, expect, it } from "@effect/vitest"
import * as Manifest from "../../../../src/contract/Manifest.ts"
import type { Schedule } from "../../../../src/contract/options/Schedules.ts"
import * as CatalogState from "../../../../src/platform/catalog/CatalogState.ts"
import * as Stamp from "../../../../src/platform/catalog/Stamp.ts"
import * as LiveSchedules from "../../../../src/platform/jobs/schedule/LiveSchedules.ts"
import * as ScheduleRecord from "../../../../src/platform/jobs/schedule/ScheduleRecord.ts"
import * as ScheduleState from "../../../../src/platform/jobs/schedule/ScheduleState.ts"
import { day, hour, minute } from "./Oracle.ts"

const name = Manifest.FunctionName.make("report")
const origin = Date.parse("2027-01-01T00:00Z")

/** Returns the schedules of a version that was written to the catalog at `origin`. */
const deploy = (schedules: ReadonlyArray<Schedule>, at = origin) => {
  const digest = "a".repeat(64)
  return LiveSchedules.of(CatalogState.deployment({
    manifest: {
      name,
      version: digest,
      bundle: digest,
      size: 1,
      limits: Manifest.defaults,
      env: {},
      options: { schedules },
      createdAt: at
    },
    alias: Manifest.live,
    stamp: { epoch: 1, sequence: Stamp.sequenceAt(origin), master: "a" },
    at,
    over: undefined
  }))
}

const settle = (
  schedules: ReadonlyArray<LiveSchedules.LiveSchedule>,
  now: number,
  record = ScheduleRecord.empty(name)
): ScheduleRecord.ScheduleRecord => {
  const step = ScheduleState.step(record, { schedules, busy: new Set(), now })
  return step.hasMore ? settle(schedules, now, step.record) : step.record
}

describe("ScheduleState", () => {
  it("starts a restored schedule at the time of the restore", () => {
    const record = settle(deploy([{ cron: "@hourly" }], origin - 30 * day), origin + minute)
    expect(record.schedules).toMatchObject([{ starting: [], skips: [] }])
  })

  it("keeps the latest 100 missed runs, in a record that fits the catalog", () => {
    const schedules = deploy(
      Array.from({ length: 10 }, (_, at) => ({ cron: "* * * * * *", path: `/${at}`, missed: "all" }))
    )
    const record = settle(schedules, origin + 5 * minute)
    const first = origin + 201_000
    expect(record.schedules[9]).toMatchObject({
      starting: [first],
      skips: [{ reason: "missed", from: origin + 1000, to: first - 1000, count: 200 }]
    })
    expect(record.schedules[9]?.waiting).toHaveLength(99)
    const full = record.schedules.map((each) => ({ ...each, skips: Array(10).fill(each.skips[0]) }))
    expect(ScheduleRecord.kind.encode({ ...record, schedules: full }).length).toBeLessThan(32 * 1024)
  })

  it("reports the waiting runs of a schedule that is removed", () => {
    const record = settle(deploy([{ cron: "@hourly", missed: "all" }]), origin + 3 * hour)
    const { skipped } = ScheduleState.step(record, { schedules: [], busy: new Set(), now: origin + 3 * hour })
    expect(skipped.map(({ from, reason }) => [reason, (from - origin) / hour])).toEqual([
      ["removed", 1],
      ["removed", 2],
      ["removed", 3]
    ])
  })

  it("does not repeat a run when the clock steps back, but recovers from a clock that was far ahead", () => {
    const schedules = deploy([{ cron: "@hourly" }])
    const ahead = ScheduleState.confirm(settle(schedules, origin + 10 * day))
    expect(settle(schedules, origin + 10 * day - hour, ahead)).toBe(ahead)
    const corrected = ScheduleRecord.merge(ahead, settle(schedules, origin + minute, ahead))
    expect(settle(schedules, origin + hour, corrected).schedules).toMatchObject([{ starting: [origin + hour] }])
  })

  it("keeps running the other schedules if one has an unknown time zone", () => {
    const record = settle(deploy([{ cron: "@hourly", timezone: "Mars/Olympus" }, { cron: "@hourly" }]), origin + hour)
    expect(record.schedules.map(({ starting }) => starting)).toEqual([[], [origin + hour]])
  })

  it("converges on the same record whatever the order of merges", () => {
    const records = [1, 2].flatMap((hours) =>
      ["one", "all"].flatMap((missed) => {
        const record = settle(
          deploy([{ cron: "*/30 * * * *", missed: missed === "one" ? "one" : "all" }]),
          origin + hours * hour
        )
        return [record, ScheduleState.confirm(record)]
      })
    )
    const { merge } = ScheduleRecord
    for (const a of records) {
      for (const b of records) {
        expect(merge(a, b)).toEqual(merge(b, a))
        expect(merge(a, b).at).toBe(Math.max(a.at, b.at))
        for (const c of records) expect(merge(merge(a, b), c)).toBe(merge(a, merge(b, c)))
      }
    }
  })
})
