/** The wire formats of call samples and of the ledger's changes. */
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import { maxFunctions } from "../../../contract/protocol/CallHistogram.ts"
import { maxLastCalls } from "../../../contract/protocol/CallSample.ts"
import { maxCauses } from "../../../contract/protocol/Causes.ts"
import { maxKinds } from "../../../contract/protocol/Work.ts"

const Buckets = Schema.Struct({ first: Schema.Int, counts: Schema.Array(Schema.Finite) })
const LastCalls = Schema.Array(Schema.Tuple([Schema.Finite, Schema.Finite, Schema.String])).check(
  Schema.isMaxLength(maxLastCalls)
)

const Statuses = Schema.optionalKey(Schema.Array(Schema.Finite))
const counts = { succeeded: Schema.Finite, failed: Schema.Finite }

const Tally = Schema.Struct({
  kind: Schema.String,
  ...counts,
  succeededAt: Schema.optional(Schema.Finite),
  streak: Schema.optional(Schema.Struct({ count: Schema.Finite, since: Schema.Finite, until: Schema.Finite })),
  runningAt: Schema.optional(Schema.Finite)
})

const WorkRecord = Schema.Struct({
  ...Tally.fields,
  minutes: Schema.Array(Schema.Struct({ minute: Schema.Int, ...counts }))
})

const Cause = Schema.Struct({
  kind: Schema.String,
  field: Schema.String,
  text: Schema.String,
  weight: Schema.Finite,
  at: Schema.Finite
})
const Causes = Schema.optionalKey(Schema.Array(Cause).check(Schema.isMaxLength(maxCauses)))

const Sample = Schema.Struct({
  name: Schema.String,
  version: Schema.String,
  calls: Schema.Finite,
  errors: Schema.Finite,
  abandoned: Schema.Finite,
  stalled: Schema.Finite,
  stalledMs: Schema.Finite,
  startMs: Schema.Finite,
  queueMs: Schema.Finite,
  execMs: Schema.Finite,
  longestMs: Schema.Finite,
  memoryMb: Schema.Finite,
  latencies: Buckets,
  lastCalls: LastCalls,
  statuses: Statuses,
  work: Schema.optionalKey(Schema.Array(Tally).check(Schema.isMaxLength(maxKinds))),
  causes: Causes
})

export const Batch = Schema.Struct({
  samples: Schema.Array(Sample).check(Schema.isMaxLength(maxFunctions)),
  hasGap: Schema.Boolean
})

const Cursor = Schema.Struct({ id: Schema.String, change: Schema.Int, minute: Schema.Int })

const VersionRecord = Schema.Struct({
  name: Schema.String,
  version: Schema.String,
  minutes: Schema.Uint8Array,
  latencies: Schema.Array(Schema.Struct({ minute: Schema.Int, ...Buckets.fields, statuses: Statuses })),
  lastCalls: LastCalls,
  memoryMb: Schema.Finite,
  failingSince: Schema.NullOr(Schema.Finite),
  failedUntil: Schema.optionalKey(Schema.Finite),
  work: Schema.optionalKey(Schema.Array(WorkRecord)),
  causes: Causes,
  speed: Schema.Struct({
    usualMs: Schema.Finite,
    weight: Schema.Finite,
    isInherited: Schema.Boolean,
    slow: Schema.NullOr(Schema.Struct({ minute: Schema.Int, calls: Schema.Finite }))
  })
})

const Finding = Schema.Struct({
  name: Schema.String,
  check: Schema.String,
  message: Schema.String,
  remedy: Schema.String,
  isWarning: Schema.Boolean
})

const Changes = Schema.Struct({
  cursor: Cursor,
  hasMore: Schema.Boolean,
  now: Schema.Finite,
  gaps: Schema.Array(Schema.Int),
  findings: Schema.Array(Finding),
  records: Schema.Array(VersionRecord)
})

export class ActivityRpc extends RpcGroup.make(
  /** Returns the node's batch ahead of its next health report. */
  Rpc.make("ActivityCollect", { success: Schema.NullOr(Batch) }),
  /** Returns the changes to the node's ledger or to its copy, or null if it has neither. With `isFresh`, a master first
   * collects the latest calls. */
  Rpc.make("ActivityChanges", {
    payload: { after: Schema.NullOr(Cursor), isFresh: Schema.Boolean },
    success: Schema.NullOr(Changes)
  })
) {}
