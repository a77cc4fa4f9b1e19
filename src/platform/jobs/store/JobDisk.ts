/** Asynchronous access to one node's `Ledger`. Operations run in the order of submission, and complete once their
 * changes are durable. The exceptions are `claim` and `settle`, whose changes survive a process crash but may be lost
 * in a power failure. */
import * as Effect from "effect/Effect"
import { JobStoreError } from "./JobStore.ts"
import * as JobTable from "./JobTable.ts"
import * as Ledger from "./Ledger.ts"

export interface JobDisk {
  readonly run: <K extends Ledger.Operation>(
    operation: K,
    input: Ledger.Input<K>
  ) => Effect.Effect<Ledger.Output<K>, JobStoreError>
  /** How often this process has replaced a damaged database. Each replacement may have lost some jobs. */
  readonly rebuilds: () => number
}

/** Runs operations directly on a table. To simulate a restart, pass the same table again. If the table throws, the
 * operation fails, unless `rebuild` returns true to say that it has repaired the table. */
export const makeMemory = (
  options: Partial<Ledger.Options> & { readonly self: string },
  table: JobTable.JobTable & { readonly rebuild?: (cause: unknown) => boolean } = JobTable.makeMemory()
): JobDisk => {
  let ledger: Ledger.Ledger | undefined
  let rebuilds = 0
  const run: JobDisk["run"] = (operation, input) =>
    Effect.suspend(() => {
      try {
        ledger ??= new Ledger.Ledger(table, { ...Ledger.defaultLimits, ...options })
        return Effect.succeed(Ledger.execute(ledger, [operation, input]) as Ledger.Output<typeof operation>)
      } catch (cause) {
        ledger = undefined
        if (table.rebuild?.(cause) !== true) return new JobStoreError({ reason: "Unavailable", message: String(cause) })
        rebuilds++
        return run(operation, input)
      }
    })
  return { run, rebuilds: () => rebuilds }
}
