/** The RPCs that replicate an application's state. Releases before 0.5.0 do not know them, and use `ClusterPart`. */
import type * as Effect from "effect/Effect"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as Schema from "effect/Schema"
import type * as Stream from "effect/Stream"
import { NotMaster, PartUnavailable } from "./ClusterError.ts"
import { Version } from "./state/Version.ts"

/** The JSON of a value, or null for a key that has none. */
const Text = Schema.NullOr(Schema.String)
const Entries = Schema.Array(Schema.Tuple([Schema.String, Text]))

/** For each write in a batch, why it was rejected, or null if it was applied. */
const Rejections = Schema.Array(Text)
export type Rejections = typeof Rejections.Type

export const Status = Schema.Struct({
  /** Null if the member holds no copy. */
  version: Schema.NullOr(Version),
  isMaster: Schema.Boolean,
  /** Whether it is a master that has finished its recovery. */
  isServing: Schema.Boolean,
  /** Why the member's latest value cannot be copied. */
  problem: Text
})
export type Status = typeof Status.Type

/** Part of a batch of changes, which takes effect with its last frame. */
export const Frame = Schema.Struct({
  version: Version,
  /** Whether the batch replaces every entry. */
  isSnapshot: Schema.Boolean,
  entries: Entries,
  isLast: Schema.Boolean
})
export type Frame = typeof Frame.Type

/** A `replica` offers its copy to the master and follows it. A `recovery` copies from any member. A `cache` receives
 * changes, but no snapshots. */
const Purpose = Schema.Literals(["replica", "recovery", "cache"])
export type Purpose = typeof Purpose.Type

const name = Schema.String

export const rpcs = [
  /** Describes the receiver's copy. Returns null if it does not provide the state. */
  Rpc.make("StateStatus", { payload: { name }, success: Schema.NullOr(Status) }),
  /** Streams the changes since `version`, or a snapshot if the receiver no longer has them, and then each batch. */
  Rpc.make("StateFollow", {
    payload: { name, purpose: Purpose, version: Schema.NullOr(Version) },
    success: RpcSchema.Stream(Frame, PartUnavailable)
  }),
  Rpc.make("StateGet", {
    payload: { name, key: Schema.String },
    success: Schema.Struct({ mark: Schema.String, text: Text }),
    error: PartUnavailable
  }),
  Rpc.make("StateSet", {
    payload: { name, entries: Entries },
    success: Rejections,
    error: Schema.Union([NotMaster, PartUnavailable])
  })
] as const

/** Serves the RPCs for one state. */
export interface Handlers {
  readonly status: Effect.Effect<Status>
  readonly follow: (purpose: Purpose, version: Version | null) => Stream.Stream<Frame, PartUnavailable>
  readonly get: (key: string) => Effect.Effect<{ readonly mark: string; readonly text: string | null }, PartUnavailable>
  readonly set: (entries: typeof Entries.Type) => Effect.Effect<Rejections, NotMaster | PartUnavailable>
}
