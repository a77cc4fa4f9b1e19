/** Holds the latest health report of each node below this one, until it is passed on or, on the master, outdated.
 *
 * Invariants: M5 (`Watch` removes the reports of nodes that have gone, and the table is bounded). */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import { monotonicTime } from "../../../library/actor/MonotonicClock.ts"
import { maxReports, type Report } from "./ProbeRpc.ts"

export class Inbox extends Context.Service<Inbox, {
  readonly reports: Map<string, { readonly report: Report; readonly at: number }>
  /** Opens when a report arrives that should not wait for the next round, because it has a failure. */
  readonly isUrgent: Latch.Latch
  /** The number of failed checks in the master's latest evaluation, or null if there is no recent one. */
  failures: number | null
  readonly add: (reports: ReadonlyArray<Report>) => Effect.Effect<void>
}>()("shoal/admin/doctor/Inbox") {}

export const layer: Layer.Layer<Inbox> = Layer.sync(Inbox, () => {
  const reports: Inbox["Service"]["reports"] = new Map()
  const isUrgent: Latch.Latch = Latch.makeUnsafe()
  const add = (added: ReadonlyArray<Report>) =>
    Effect.map(monotonicTime, (at) => {
      for (const report of added) {
        if (reports.size < maxReports || reports.has(report.id)) reports.set(report.id, { report, at })
        if (report.problems.length > 0) isUrgent.openUnsafe()
      }
    })
  return { reports, isUrgent, failures: null, add }
})
