/** The admin routes for cluster status, machines and master handover. */
import type { Digest } from "effect/crypto/Digest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as ClusterView from "../../library/cluster/state/ClusterView.ts"
import * as Member from "../../library/swim/Member.ts"
import type { Handlers } from "../api/AdminRouter.ts"
import type { Catalog } from "../catalog/Catalog.ts"
import * as Machines from "../health/Machines.ts"
import type * as ReignRecorder from "../health/ReignRecorder.ts"
import * as Listings from "./Listings.ts"

export const make = (
  reigns: ReignRecorder.Record,
  hasUpgrades: boolean
): Handlers<Catalog | ClusterManager | Digest> => ({
  "cluster.status": ({ grant }) => Listings.status(reigns(), hasUpgrades, grant),
  "cluster.machines": () => Machines.list,
  "cluster.saveMachine": ({ payload }) => Machines.put(payload),
  "cluster.handover": Effect.fnUntraced(function*({ payload }) {
    const cluster = yield* ClusterManager
    const from = ClusterView.master(yield* cluster.view)?.id ?? null
    const [took, { closedMs, reign }] = yield* Effect.timed(cluster.handover(Member.id(payload.to)))
    const tookMs = Math.round(Duration.toMillis(took))
    return { from, to: reign.id, epoch: reign.epoch, tookMs, closedMs: Math.round(closedMs) }
  })
})
