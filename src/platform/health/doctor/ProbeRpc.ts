/** The RPCs with which nodes examine each other and report their health. */
import * as Context from "effect/Context"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import * as Problems from "../../../library/actor/Problems.ts"
import * as Job from "../../jobs/store/Job.ts"
import { Outcome } from "../../upgrade/Baseline.ts"
import { Batch } from "../activity/ActivityRpc.ts"
import type * as Facts from "./Facts.ts"

/** The size of the echo payload, which is large enough to fill several packets even on a network with jumbo frames. */
export const echoBytes = 32 * 1024

export const notExposed: Facts.Exposure = { isIsolated: false, isPublic: false }

export class Exposure extends Context.Service<Exposure, Facts.Exposure>()("shoal/admin/doctor/Exposure") {}

/** The most links that a node tests for another node. */
export const maxTargets = 16

/** This node's shared settings, from `SharedSettings.describe`. */
export class Settings
  extends Context.Service<Settings, Readonly<Record<string, string>>>()("shoal/admin/doctor/Settings")
{}

type Listener = { readonly host: string; readonly port: number } | undefined

/** Returns this node's public listeners, with the ports that they are bound to. */
export class Listeners
  extends Context.Service<Listeners, () => { readonly public?: Listener; readonly publicTls?: Listener }>()(
    "shoal/admin/doctor/Listeners"
  )
{}

/** A request for a domain at one address of a public listener. */
const Visit = Schema.Struct({
  address: Schema.String,
  port: Schema.Int,
  domain: Schema.String,
  isSecure: Schema.Boolean
})
export type Visit = typeof Visit.Type

/** A node's part in the continuous evaluation: its problems, its essential settings and its unfinished jobs. */
const Report = Schema.Struct({
  id: Schema.String,
  problems: Schema.Array(Problems.Problem),
  /** The problems that are no failures. */
  warnings: Schema.optionalKey(Schema.Array(Problems.Problem)),
  settings: Schema.Record(Schema.String, Schema.String),
  queues: Schema.Array(Job.Counts)
})
export type Report = typeof Report.Type

export const maxReports = 16_384

const Checkup = Schema.Struct({
  problems: Schema.Array(Problems.Problem),
  settings: Schema.Record(Schema.String, Schema.String),
  nodeVersion: Schema.optional(Schema.String)
})

export class ProbeRpc extends RpcGroup.make(
  /** Echoes `padding` back to the caller, so that full-size packets travel in both directions. */
  Rpc.make("ProbeEcho", {
    payload: { padding: Schema.String.check(Schema.isMaxLength(echoBytes)) },
    success: Schema.String
  }),
  /** Returns the free bytes in the data directory, or null if they are unknown. Only 0.11.0 calls this. */
  Rpc.make("ProbeDisk", { success: Schema.NullOr(Schema.Finite) }),
  /** Returns the node's ongoing failures. */
  Rpc.make("ProbeProblems", { success: Schema.Array(Problems.Problem) }),
  Rpc.make("ProbeExposure", { success: Schema.Struct({ isIsolated: Schema.Boolean, isPublic: Schema.Boolean }) }),
  /** Makes the node examine its resources, and its links to `targets`. */
  Rpc.make("ProbeCheckup", {
    payload: { targets: Schema.Array(Schema.String).check(Schema.isMaxLength(maxTargets)) },
    success: Checkup
  }),
  /** Makes the node request the caller's listeners, and returns each error. */
  Rpc.make("ProbeVisit", {
    payload: { visits: Schema.Array(Visit).check(Schema.isMaxLength(64)) },
    success: Schema.Array(Schema.NullOr(Schema.String))
  }),
  Rpc.make("ProbeOutcomes", { success: Schema.Array(Outcome) }),
  /** Passes reports towards the master, with the `calls` of those nodes. Returns the number of checks that fail in the cluster, if it is known. */
  Rpc.make("ProbeReports", {
    payload: { reports: Schema.Array(Report).check(Schema.isMaxLength(maxReports)), calls: Schema.optionalKey(Batch) },
    success: Schema.NullOr(Schema.Int)
  })
) {}
