import { expect, it } from "vitest"
import * as Manifest from "../../../../src/contract/Manifest.ts"
import * as CallSample from "../../../../src/contract/protocol/CallSample.ts"
import { Ledger } from "../../../../src/platform/health/activity/Ledger.ts"
import * as Check from "../../../../src/platform/health/doctor/Check.ts"
import * as WorkCheck from "../../../../src/platform/health/doctor/WorkCheck.ts"
import * as LiveSchedules from "../../../../src/platform/jobs/schedule/LiveSchedules.ts"
import { CallSampler } from "../../../../src/runtime/gateway/metrics/CallSampler.ts"

const day = 86_400
/** When the first run is due. The ledger's clock starts a minute earlier. */
const dueAt = Date.parse("2027-01-31T03:00:00Z")

/** Judges a scheduled command whose attempts have failed at these seconds after its first run was due. */
const judge = (cron: string, failures: ReadonlyArray<number>) => {
  const schedule = { cron, command: "./export" }
  const options: Manifest.Manifest["options"] = { schedules: [schedule] }
  const sampler = new CallSampler()
  const ledger = new Ledger("", 0)
  let now = 0
  for (const seconds of failures) {
    now = (60 + seconds) * 1000
    sampler.work({ name: "shop", version: "v1" }, `schedule ${LiveSchedules.keyOf(schedule)}`)?.fail(now)
    for (const sample of sampler.take([], now, (_, text) => text)) ledger.add(CallSample.shift(sample, now), now)
  }
  const manifest = { limits: Manifest.defaults, options } as Manifest.Manifest
  return WorkCheck.examine(ledger, { now, unixNow: dueAt - 60_000 + now }, () => manifest)
    .map((problem) => Check.isFailure(problem) ? "failure" : "warning")
}

it.each([
  ["two failed attempts", "* * * * *", [0, 70], []],
  ["a nightly run that is being retried", "0 3 * * *", [0, 10, 70, 130], ["warning"]],
  ["such a run that a fast clock started", "0 3 * * *", [-2, 10, 70, 130], ["warning"]],
  ["a nightly run that fails again the next night", "0 3 * * *", [0, 10, 70, day + 1], ["failure"]],
  ["a run that still fails when the next one is due", "* * * * *", [0, 10, 70], ["failure"]]
])("judges %s", (_, cron, failures, verdicts) => {
  expect(judge(cron, failures)).toEqual(verdicts)
})
