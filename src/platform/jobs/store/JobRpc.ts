/** The RPCs between the nodes of the embedded job store. New fields must be optional. */
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import { validatedOnce } from "../../../library/peers/RpcPayload.ts"
import * as Job from "./Job.ts"
import { JobStoreError } from "./JobStore.ts"

const { held: _, node: __, ...fields } = Job.Job.fields

const JobRecord = Schema.Struct({
  ...fields,
  holders: Schema.Array(Schema.String),
  generation: Schema.Finite,
  term: Schema.Finite,
  revision: Schema.Finite,
  element: Schema.optional(Schema.String)
})

export const Node = Schema.Struct({ id: Schema.String, bootId: Schema.Finite })

const status = {
  leaving: Schema.Boolean,
  condition: Schema.optional(Schema.Literals(["full", "broken"])),
  rebuilds: Schema.optional(Schema.Finite)
}

const error = JobStoreError

export class JobRpc extends RpcGroup.make(
  /** Merges records, and responds once they are durable. The request and the response each carry their sender's
   * `Roster.Status`. `live` lists the other holders of these records that the sender believes are alive. */
  Rpc.make("JobMerge", {
    payload: validatedOnce({ from: Node, live: Schema.Array(Node), ...status, records: Schema.Array(JobRecord) }),
    success: Schema.Struct({
      ...status,
      results: Schema.Array(Schema.Union([Schema.Literals(["stored", "missing", "full"]), JobRecord]))
    }),
    error
  }),
  /** Looks up jobs by ID. `accepting` means that the receiver is in the middle of accepting a job with that ID. A
   * caller that is itself accepting jobs with these IDs identifies itself in `acceptor`. */
  Rpc.make("JobFind", {
    payload: { ids: Schema.Array(Schema.String), withElement: Schema.Boolean, acceptor: Schema.optional(Node) },
    success: Schema.Array(Schema.Struct({ accepting: Schema.Boolean, record: Schema.optional(JobRecord) })),
    error
  }),
  /** Changes a job, and responds once all its holders have the result. */
  Rpc.make("JobChange", {
    payload: { id: Schema.String, action: Schema.Literals(["retry", "cancel", "none"]) },
    success: Schema.NullOr(
      Schema.Struct({
        job: Job.Job,
        changed: Schema.Boolean,
        copies: Schema.optional(Schema.Finite),
        isUnconfirmed: Schema.optional(Schema.Boolean)
      })
    ),
    error
  }),
  /** Lists the jobs for which the node is the first live holder. */
  Rpc.make("JobList", { payload: { filter: Job.Filter }, success: Schema.Array(Job.Job), error }),
  /** Counts the jobs for which the node is the first live holder. */
  Rpc.make("JobCounts", { payload: {}, success: Schema.Array(Job.Counts), error }),
  /** Returns true once the receiver has seen the caller join and all the receiver's jobs are fully replicated. */
  Rpc.make("JobReplicated", { payload: { from: Node }, success: Schema.Boolean, error }),
  /** Returns whether the node keeps new jobs in its embedded store. */
  Rpc.make("JobIsEmbedded", { payload: {}, success: Schema.Boolean, error })
) {}
