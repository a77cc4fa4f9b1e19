/** One search of the store for the tickets of lost runs. `Rescue` loads it only in a cluster that may have workflows. */
import * as Effect from "effect/Effect"
import * as Tickets from "../../sdk/workflow/Tickets.ts"
import type { AdminError } from "../api/AdminError.ts"
import type { Catalog } from "../catalog/Catalog.ts"
import type { Jobs } from "../jobs/Jobs.ts"
import type { JobStore } from "../jobs/store/JobStore.ts"
import type { Kv } from "../kv/Kv.ts"
import * as NodeEnqueue from "./NodeEnqueue.ts"
import * as Owners from "./Owners.ts"

export type Services = Catalog | Jobs | JobStore | Kv

export interface Target extends Pick<Owners.Options, "isWanted"> {
  readonly isLost: Tickets.IsLost
}

/** A function whose jobs cannot be enqueued does not hold up the others. */
export const run = Effect.fnUntraced(function*(
  { isLost, ...options }: Target
): Effect.fn.Return<void, AdminError, Services> {
  const owners = yield* Owners.find({ ...options, enqueue: yield* NodeEnqueue.make })
  const exits = yield* Effect.forEach(
    owners,
    ({ executions }) => Effect.exit(Owners.attempt(() => Tickets.rescue(executions, isLost)))
  )
  yield* Effect.all(exits, { discard: true })
})
