/** The RPCs of the key-value store. `term` is a layout's ID. */
import type * as Effect from "effect/Effect"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import { validatedOnce } from "../../library/peers/RpcPayload.ts"
import { CopyState, History } from "./CopyState.ts"
import { Database } from "./engine/EngineRecord.ts"
import * as S from "./KvSchemas.ts"
import { Layout } from "./Layout.ts"

const error = S.KvError
const term = Schema.String
const pass = Schema.String
const scan = Schema.String
const paths = Schema.Array(Schema.String)
const results = Schema.Array(S.Result)
const reading = { payload: { hops: Schema.Finite, pass, reads: Schema.Array(S.Read) }, success: results, error }

export class KvRpc extends RpcGroup.make(
  // Any node calls these eight. A node that cannot serve one passes it on, once.
  Rpc.make("KvRead", reading),
  /** Needs a lease. */
  Rpc.make("KvReadConsistently", reading),
  Rpc.make("KvWrite", {
    payload: validatedOnce({ term, hops: Schema.Finite, submission: S.Submission }),
    success: results,
    error
  }),
  /** Subscribes a session to `reads`, reads them on the primary, and lists its other paths that have changed. Without any
   * to list, it waits for up to `waitMs`. The response has another `session` if this one is unknown. */
  Rpc.make("KvWatch", {
    payload: {
      term,
      hops: Schema.Finite,
      pass,
      session: Schema.optional(Schema.String),
      number: Schema.Finite,
      reads: Schema.Array(S.Get),
      forgotten: paths,
      waitMs: Schema.Finite
    },
    success: Schema.Struct({ session: Schema.String, now: Schema.Finite, results, changed: paths }),
    error
  }),
  Rpc.make("KvUpload", { payload: { term, hops: Schema.Finite, part: S.Part }, error }),
  Rpc.make("KvDownload", {
    payload: { hops: Schema.Finite, blob: Schema.String, index: Schema.Finite },
    success: Schema.NullOr(Schema.Uint8Array),
    error
  }),
  Rpc.make("KvUsage", { payload: { hops: Schema.Finite, pass }, success: Schema.Array(S.Usage), error }),
  Rpc.make("KvOpenScan", {
    payload: { hops: Schema.Finite, pass, namespace: Schema.String },
    success: Schema.Struct({ node: Schema.String, scan }),
    error
  }),
  Rpc.make("KvScan", { payload: { scan, after: Schema.String }, success: S.ScanPage, error }),
  Rpc.make("KvCloseScan", { payload: { scan }, error }),
  /** Returns why the node cannot reach a database, or read from it with `pass`. */
  Rpc.make("KvProbe", {
    payload: { database: Database, pass: Schema.optional(pass) },
    success: Schema.NullOr(Schema.String),
    error
  }),
  /** Fails at once with the master's layout if that is later than `after`. */
  Rpc.make("KvReview", {
    payload: { review: S.Review, after: Schema.optional(Schema.Finite) },
    success: S.Status,
    error
  }),
  /** Renews the caller's read lease, unless the receiver has promised a later term. */
  Rpc.make("KvPing", {
    /** The response omits a layout that the caller `knows`. Without `leaseMs`, the lease is the longest. */
    payload: { copy: Schema.String, knows: Schema.optional(term), leaseMs: Schema.optional(Schema.Finite) },
    success: Schema.Struct({
      copy: Schema.optional(Schema.String),
      promised: Schema.Finite,
      known: Schema.optional(Layout),
      wallTime: Schema.Finite,
      /** How long its disk has been working on one command. */
      stalledMs: Schema.optional(Schema.Finite),
      /** Always true. Without it, a primary on 0.11.0 compares every key. */
      hasChangeLog: Schema.optional(Schema.Boolean),
      /** Whether its copy is active, complete and verified. */
      isVerified: Schema.optional(Schema.Boolean)
    }),
    error
  }),
  // The master calls these.
  Rpc.make("KvReport", { payload: {}, success: S.Report, error }),
  /** Lets the leases of the `unfenced` copies expire, and then fences the copy, if its last promise was `over`. */
  Rpc.make("KvPrepare", {
    payload: { layout: Layout, copy: Schema.String, over: Schema.Finite, unfenced: Schema.Array(Schema.String) },
    success: CopyState,
    error
  }),
  Rpc.make("KvLastBatch", { payload: {}, success: S.Batch, error }),
  /** Gives a fenced copy the last batch of its term. Returns whether it could apply it. */
  Rpc.make("KvCatchUp", { payload: { term, batch: S.Batch }, success: Schema.Boolean, error }),
  /** Starts a term. Without `history`, the copy is incomplete. */
  Rpc.make("KvInstall", {
    payload: {
      layout: Layout,
      sequence: Schema.Finite,
      history: Schema.optional(History),
      now: Schema.Finite,
      /** How long the primary waits before it copies the whole store. */
      fillDelayMs: Schema.optional(Schema.Finite)
    },
    error
  }),
  Rpc.make("KvDiscard", { payload: { copy: Schema.String, over: Schema.Finite }, error }),
  Rpc.make("KvSalvage", { payload: { copy: Schema.String }, error }),
  // The primary calls these.
  /** Returns the room on the disk. */
  Rpc.make("KvApply", { payload: validatedOnce({ term, batch: S.Batch }), success: Schema.Finite, error }),
  Rpc.make("KvPutPart", { payload: { term, part: S.Part }, error }),
  Rpc.make("KvGetPart", {
    payload: { blob: Schema.String, index: Schema.Finite },
    success: Schema.NullOr(Schema.Uint8Array),
    error
  }),
  Rpc.make("KvRange", {
    payload: { after: Schema.String },
    success: Schema.Struct({ range: S.Range, totals: S.Totals }),
    error
  }),
  Rpc.make("KvCompare", { payload: { term, range: S.Range }, success: S.Difference, error }),
  Rpc.make("KvFill", { payload: { term, difference: S.Difference }, error }),
  /** Applies some of a fill's deferred changes, if all of them together lead to the primary's total checksum. */
  Rpc.make("KvSettle", { payload: { term, checksum: Schema.Finite }, error }),
  /** Lists some of the blobs that the copy lacks. */
  Rpc.make("KvMissing", { payload: {}, success: Schema.Array(S.Blob), error }),
  Rpc.make("KvComplete", { payload: { term, history: History }, error }),
  Rpc.make("KvState", { payload: {}, success: CopyState, error }),
  /** Checks that the file still has all its rows. */
  Rpc.make("KvVerify", { payload: {}, success: CopyState, error }),
  Rpc.make("KvLandmarks", { payload: {}, success: Schema.Array(S.Landmark), error }),
  Rpc.make("KvReadLog", { payload: S.LogSpan, success: S.LogPage, error }),
  /** Returns the rows at the first of these paths, as many as fit in a message. A path without a row is `removed`. */
  Rpc.make("KvLookUp", { payload: { term, paths }, success: S.Changes, error }),
  /** Gives an incomplete copy some of the primary's rows. See `Fill.patch`. */
  Rpc.make("KvPatch", { payload: { term, changes: S.Changes, isChecked: Schema.Boolean }, error }),
  /** Returns the total checksum that the deferred changes would lead to. */
  Rpc.make("KvDeferredChecksum", { payload: {}, success: Schema.Finite, error }),
  /** Subtracts some rows' checksums from an earlier result, or else from the total. */
  Rpc.make("KvChecksumWithout", {
    payload: { paths, from: Schema.optional(Schema.Finite) },
    success: Schema.Finite,
    error
  })
) {}

type Rpcs = RpcGroup.Rpcs<typeof KvRpc>

export type Handlers<E = S.KvError> = {
  readonly [R in Rpcs as R["_tag"]]: (payload: Rpc.Payload<R>) => Effect.Effect<Rpc.Success<R>, E>
}

export type Payload<Tag extends keyof Handlers> = Parameters<Handlers[Tag]>[0]
