/** Loads and starts `ScheduleRunner` once the catalog contains a schedule. Until then, the scheduler sets no timers. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Background from "../../../library/actor/Background.ts"
import { CatalogNode } from "../../catalog/CatalogNode.ts"
import * as CatalogState from "../../catalog/CatalogState.ts"
import * as Lazy from "../../lazy/Lazy.ts"
import * as ScheduleRecord from "./ScheduleRecord.ts"
import type * as ScheduleRunner from "./ScheduleRunner.ts"

const awaitSchedule = Effect.scoped(Effect.gen(function*() {
  const { recordStore } = yield* CatalogNode
  const found = yield* Latch.make()
  const check = (name: string): void => {
    if (ScheduleRecord.ownerOf(recordStore.state, name) !== undefined) found.openUnsafe()
  }
  yield* recordStore.feed.subscribe(check)
  for (const { name } of CatalogState.records(recordStore.state)) check(name)
  yield* found.await
}))

const withRunner = Lazy.fromImport(() => import("./ScheduleRunner.ts"))

export const layer: Layer.Layer<never, never, ScheduleRunner.Services> = Layer.effectDiscard(
  Background.fork("schedules", Effect.andThen(awaitSchedule, withRunner(({ run }) => run)))
)
