/** Starts a scheduled function shortly before it is due. Functions get different lead times, so that the schedules that
 * are due on the hour do not all start at once. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Manifest from "../../../contract/Manifest.ts"
import * as Timetable from "../../../library/cluster/Timetable.ts"
import { hash } from "../../../library/swim/TextHash.ts"
import * as CatalogState from "../../catalog/CatalogState.ts"
import { LocalGateway } from "../../placement/LocalGateway.ts"
import * as LiveSchedules from "./LiveSchedules.ts"

const minLeadMs = 5000
const spreadMs = 15_000

export const leadMs = (name: string): number => minLeadMs + Math.abs(hash(name)) % spreadMs

/** Starts the live version if it will be called at `dueAt`. A scheduled command needs no instance. */
export const run = Effect.fnUntraced(function*(record: CatalogState.FunctionRecord | undefined, dueAt: number) {
  const isCalled = LiveSchedules.of(record).some(({ command, timetable }) =>
    command === undefined && Result.isSuccess(timetable) && Timetable.next(timetable.success, dueAt - 1) === dueAt
  )
  const live = record && CatalogState.current(record, Manifest.live)
  const manifest = live && CatalogState.manifestOf(record, live.version)
  if (isCalled && manifest !== undefined) (yield* LocalGateway).prewarm(manifest)
})
