/** Asynchronous access to one node's `Ledger`. Operations run in the order of submission, and complete once their
 * changes are durable. The exceptions are `claim` and `settle`, whose changes survive a process crash but may be lost
 * in a power failure. */
import * as Effect from "effect/Effect"
import type { JobStoreError } from "./JobStore.ts"
import * as JobTable from "./JobTable.ts"
import * as Ledger from "./Ledger.ts"

export interface JobDisk {
  readonly run: <K extends Ledger.Operation>(
    operation: K,
    input: Ledger.Input<K>
  ) => Effect.Effect<Ledger.Output<K>, JobStoreError>
}

/** Runs operations directly on a table. To simulate a restart, pass the same table again. */
export const makeMemory = (
  options: Partial<Ledger.Options> & { readonly self: string },
  table: JobTable.JobTable = JobTable.makeMemory()
): JobDisk => {
  const ledger = new Ledger.Ledger(table, { ...Ledger.defaultLimits, ...options })
  return {
    run: (operation, input) =>
      Effect.sync(() => Ledger.execute(ledger, [operation, input]) as Ledger.Output<typeof operation>)
  }
}
