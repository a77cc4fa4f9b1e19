/** The job store, job runner and scheduler of a simulated node. Every delivery succeeds after a short time.
 *
 * A real node loads these modules on demand, which virtual time cannot wait for. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as LazySchedules from "../../src/admin/LazySchedules.ts"
import * as ScheduleRoutes from "../../src/admin/ScheduleRoutes.ts"
import * as JobLink from "../../src/functions/protocol/JobLink.ts"
import * as JobRunner from "../../src/jobs/JobRunner.ts"
import { Jobs } from "../../src/jobs/Jobs.ts"
import * as ScheduleRunner from "../../src/jobs/schedule/ScheduleRunner.ts"
import * as EmbeddedStore from "../../src/jobs/store/EmbeddedStore.ts"
import { JobStore } from "../../src/jobs/store/JobStore.ts"
import type { JobTable } from "../../src/jobs/store/JobTable.ts"

const jobs = Layer.effect(Jobs)(Effect.gen(function*() {
  const store = yield* JobStore
  const runner = yield* JobRunner.make(() => Effect.as(Effect.sleep(100), { _tag: "Done" }))
  yield* Effect.forkScoped(Stream.runForEach(store.queues, runner.watch))
  return {
    enqueue: ({ function: name, id, request }) =>
      store.enqueue({ name, id, element: JobLink.encodeRequest(request), isCustomId: true }),
    receive: () => {}
  }
}))

export const layer = (table: JobTable) =>
  Layer.effectDiscard(Effect.forkScoped(ScheduleRunner.run)).pipe(
    Layer.provideMerge(jobs),
    Layer.provideMerge([EmbeddedStore.layerSimulated(table), Layer.succeed(LazySchedules.Preloaded, ScheduleRoutes)])
  )
