/** A vitest reporter that tells the queue each file's result and cost. The queue runs a job's files one at a time, so
 * everything that happens during a file belongs to it. */
import * as Fs from "node:fs"
import process from "node:process"
import type { Reporter, TestModule } from "vitest/node"
import type * as Summary from "../Summary.ts"
import { count } from "../SummaryReporter.ts"
import type * as Costs from "./Costs.ts"
import * as CpuMeter from "./CpuMeter.ts"

/** Names the report, which has one `Entry` per line. */
export const variable = "SHOAL_TEST_REPORT"

export interface Entry {
  readonly file: string
  readonly counts: Summary.Counts
  /** The CPU time is meaningful only if the job has a PID namespace. */
  readonly cost: Costs.Cost
}

export const read = (report: string): ReadonlyArray<Entry> =>
  Fs.existsSync(report) ? Fs.readFileSync(report, "utf8").split("\n").slice(0, -1).map((line) => JSON.parse(line)) : []

export const make = (report: string): Reporter => {
  const meter = CpuMeter.start("/proc")
  const now = (): Costs.Cost => ({ wall: process.uptime(), cpu: meter.seconds() })
  let began = now()

  return {
    onTestModuleQueued: () => void (began = now()),
    onTestModuleEnd: (module: TestModule) => {
      const ended = now()
      const entry: Entry = {
        file: module.relativeModuleId,
        counts: count([module], []),
        cost: { wall: ended.wall - began.wall, cpu: ended.cpu - began.cpu }
      }
      Fs.appendFileSync(report, `${JSON.stringify(entry)}\n`)
    }
  }
}
