/** Keeps a cancellation from claiming success while a node that may run its jobs is out of reach. */
import * as Effect from "effect/Effect"
import { type JobStore, JobStoreError } from "./store/JobStore.ts"

/** `subject` begins the sentence. */
export const explain = (subject: string): string =>
  `${subject} may still run on a node that is unreachable. Repeat the command there, or anywhere once it is back. ` +
  "`shoal members` shows the node. If it is gone for good, run `shoal forget NAME`"

/** Fails while a node is out of reach, because it may have jobs that no other node has seen. Call it after a query,
 * which is what notices a failure. */
export const ruleOut = (store: JobStore["Service"], subject: string): Effect.Effect<void, JobStoreError> =>
  Effect.flatMap(
    store.isPartial,
    (isPartial) =>
      isPartial ? Effect.fail(new JobStoreError({ reason: "Unavailable", message: explain(subject) })) : Effect.void
  )

/** Like `ruleOut`, for a job that was not found. */
export const ruleOutJob = (store: JobStore["Service"], id: string): Effect.Effect<void, JobStoreError> =>
  ruleOut(store, `job ${id} was not found here, but`)
