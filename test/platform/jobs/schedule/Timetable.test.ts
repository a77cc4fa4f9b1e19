import { describe, expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Timetable from "../../../../src/library/cluster/Timetable.ts"
import * as ScheduleCheck from "../../../../src/platform/jobs/schedule/ScheduleCheck.ts"
import * as Oracle from "./Oracle.ts"

const parse = (cron: string, timezone = "UTC") => Result.getOrThrow(Timetable.parse({ cron, timezone }))

const expressions: ReadonlyArray<Oracle.Expression> = [
  { cron: "30 * * * *", minutes: [30] },
  { cron: "*/15 0-23 * * *", minutes: [0, 15, 30, 45] },
  { cron: "15,45 2 * * *", minutes: [15, 45], hours: [2] },
  { cron: "0,30 0-3 * * *", minutes: [0, 30], hours: [0, 1, 2, 3] },
  { cron: "@daily", minutes: [0], hours: [0] },
  { cron: "0,20 30 0-2 * * *", seconds: [0, 20], minutes: [30], hours: [0, 1, 2] },
  { cron: "45 * * * sun", minutes: [45], onDay: (date) => date.getUTCDay() === 0 }
]

describe("Timetable", () => {
  it.each(Oracle.zones)("agrees with brute force from any starting point around the clock changes of $name", (zone) => {
    for (const expression of expressions) {
      const timetable = parse(expression.cron, zone.name)
      for (const [change] of zone.changes) {
        const from = change - 2 * Oracle.hour
        const expected = Oracle.times(expression, zone, from - 1, change + 3 * Oracle.day)
        expect([...Timetable.times(timetable, from - 1).take(12)].slice(0, expected.length), expression.cron)
          .toEqual(expected.slice(0, 12))
        for (let start = from; start <= change + 2 * Oracle.hour; start += 40 * Oracle.minute) {
          for (const after of [start - 1, start]) {
            expect(Timetable.next(timetable, after), `${expression.cron} after ${new Date(after).toISOString()}`)
              .toBe(expected.find((time) => time > after))
          }
        }
      }
    }
  })

  it.each([["sat-sun", "0,6"], ["mon,FRI-0", "0,1,5,6"], ["3-sun/2", "0,3,5"], ["sun-sun", "0"], ["0-0", "0"]])(
    "reads the days of the week %s as %s",
    (days, expected) => {
      expect([...parse(`0 9 * * ${days}`).cron.weekdays].join()).toBe(expected)
    }
  )

  it("finds distant times across several clock changes", () => {
    const now = Date.parse("2027-01-01T00:00Z")
    expect(Timetable.preview(parse("0 12 29 2 *", "Europe/Berlin"), now))
      .toEqual(["2028-02-29T12:00:00+01:00", "2032-02-29T12:00:00+01:00", "2036-02-29T12:00:00+01:00"])
    expect(Timetable.preview(parse("30 2 28 3,7 *", "Europe/Berlin"), now))
      .toEqual(["2027-03-28T03:00:00+02:00", "2027-07-28T02:30:00+02:00", "2028-03-28T02:30:00+02:00"])
  })

  it.each([
    [{ cron: "0 3 * *" }, "expected five fields"],
    [{ cron: "0 24 * * *" }, `invalid hour field "24" (expected a value between 0 and 23)`],
    [{ cron: "60 0 3 * * *" }, `invalid second field "60"`],
    [{ cron: "0 3 * * funday" }, `invalid day-of-week field "funday"`],
    [{ cron: "0 0 L * *" }, "are not supported"],
    [{ cron: "0 0 15W * *" }, "are not supported"],
    [{ cron: "0 0 ? * mon" }, "are not supported"],
    [{ cron: "0 0 * * 6L" }, "are not supported"],
    [{ cron: "0 0 * * mon#2" }, "are not supported"],
    [{ cron: "0 0 * * fri-mon" }, "invalid value range"],
    [{ cron: "0 0 30 2 *" }, "would never run"],
    [{ cron: "0 3 * * *", timezone: "Berlin" }, `unknown time zone "Berlin"`]
  ])("rejects %j", (schedule, message) => {
    expect(Result.merge(ScheduleCheck.parseAll([schedule]))).toContain(message)
  })

  it("rejects a schedule that is listed twice, but not the same expression with another path", () => {
    const cron = "0 3 * * *"
    expect(Result.merge(ScheduleCheck.parseAll([{ cron }, { cron, overlap: "allow" }]))).toContain("listed twice")
    expect(Result.merge(ScheduleCheck.parseAll([{ cron }, { cron, path: "/other" }]))).toHaveLength(2)
  })
})
