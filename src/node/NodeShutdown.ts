/** The steps that a node takes to leave the cluster without dropping calls, for real and simulated nodes.
 *
 * Each step has a time limit that holds even if the step cannot be interrupted. A step that fails or is stuck is
 * logged and skipped, so shutdown always ends. Invariants: F3 (a planned change drops no call). */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import { maxGraceMs } from "../contract/Lifecycle.ts"
import { longestCallMs } from "../contract/Manifest.ts"
import { ClusterManager } from "../library/cluster/ClusterManager.ts"
import * as LeftBehind from "../library/cluster/LeftBehind.ts"
import type { Store } from "../library/cluster/Store.ts"
import type { Trust } from "../library/cluster/Trust.ts"
import { Membership } from "../library/membership/Membership.ts"
import { Catalog } from "../platform/catalog/Catalog.ts"
import { maxHandoverMs } from "../platform/catalog/Departure.ts"
import { maxLingerMs } from "../platform/config/NodeConfig.ts"
import { JobStore } from "../platform/jobs/store/JobStore.ts"
import { Kv } from "../platform/kv/Kv.ts"
import { Placer } from "../platform/placement/Placer.ts"
import * as Volumes from "../platform/volumes/Volumes.ts"
import type { Departure } from "../runtime/gateway/Drain.ts"
import { LinkServer } from "./gateway/LinkServer.ts"
import * as SavedMembers from "./storage/SavedMembers.ts"

/** Added to the time for which each step can have good reason to wait. */
const graceMs = 60_000

/** A stream becomes a connection at its timeout, and `--connection-drain` can then give it an hour. */
const longestDrainMs = longestCallMs + 3_600_000

const waitsMs = {
  "save the member list": 0,
  "finish jobs": longestCallMs,
  "hand over": maxHandoverMs,
  "wind down": maxLingerMs + 2 * longestDrainMs,
  "stop background processes": maxGraceMs,
  "announce the departure": 0,
  // The last call may leave a `waitUntil` task, which gets as long again.
  "drain calls": maxLingerMs + 2 * longestCallMs,
  "hand over late arrivals": maxHandoverMs,
  "flush logs": 0,
  "release resources": 0
}

/** The longest that a shutdown can take. */
export const maxMs = Object.values(waitsMs).reduce((sum, waitMs) => sum + waitMs + graceMs, 0)

/** Uses separate fibers, because the caller is usually a finalizer whose fiber has already been interrupted. */
export const step = Effect.fnUntraced(
  function*<R>(name: keyof typeof waitsMs, effect: Effect.Effect<unknown, never, R>) {
    const fiber = yield* Effect.forkDetach(effect)
    const timer = yield* Effect.forkDetach(Effect.timeoutOption(Fiber.await(fiber), waitsMs[name] + graceMs))
    const exit = Option.getOrUndefined(yield* Fiber.join(timer))
    if (exit !== undefined && Exit.isSuccess(exit)) return
    fiber.interruptUnsafe()
    yield* LeftBehind.add(`the shutdown step "${name}" did not finish`)
    yield* Effect.annotateLogs(
      Effect.logError("skipped a shutdown step that did not finish", ...(exit === undefined ? [] : [exit.cause])),
      { step: name }
    )
  }
)

interface Gateway {
  /** Whether the process is about to restart in place, with the same disk. */
  readonly isRestart: () => boolean
  /** Whether the node was told to leave the cluster, rather than stopped. */
  readonly isRemoved: () => boolean
  readonly windDown: Effect.Effect<Departure>
  /** Finishes the gateway's calls, and stops its instances. */
  readonly drain: Effect.Effect<void>
  readonly flushLogs: Effect.Effect<void>
}

const leave = Effect.fnUntraced(function*({ drain, flushLogs, isRemoved, isRestart, windDown }: Gateway) {
  const member = yield* Membership
  const jobs = yield* JobStore
  const placer = yield* Placer
  const link = yield* LinkServer
  const { retire } = yield* ClusterManager
  const { handOver } = yield* Catalog
  // A node that has lost its name may be a copy, whose snapshot would supersede the original's newer data.
  const conflict = yield* Effect.forkChild(member.conflict, { startImmediately: true })
  const volumes = yield* Volumes.Loader
  const saveVolumes = Effect.suspend(() => conflict.pollUnsafe() === undefined ? volumes.handOver : Effect.void)
  let departure: Departure = "before-drain"
  const departIf = (moment: Departure) =>
    Effect.suspend(() => departure === moment ? step("announce the departure", member.leave) : Effect.void)
  yield* step("save the member list", SavedMembers.save(member))
  yield* step("finish jobs", jobs.handOver) // before the rest, because running jobs still need this node's instances
  const saveStore = (yield* Kv).handOver(isRemoved() && !isRestart() ? "removed" : "stopped")
  const handovers = [retire, handOver, placer.handOver, saveVolumes, saveStore]
  yield* step("hand over", Effect.all(handovers, { concurrency: "unbounded" }))
  yield* step("wind down", Effect.map(Effect.andThen(link.endReads, windDown), (moment) => departure = moment))
  // Other nodes replace these processes only once this one has left.
  yield* step("stop background processes", placer.tasks.background?.stop ?? Effect.void)
  yield* link.drain
  yield* departIf("before-drain")
  yield* step("drain calls", drain)
  yield* departIf("after-drain")
  // Visitors would wait for the snapshots, and the node is about to use the same files again.
  yield* step("hand over late arrivals", Effect.all([handOver, jobs.handOver, isRestart() ? Effect.void : saveVolumes]))
  yield* step("flush logs", flushLogs)
})

type Services =
  | Catalog
  | ClusterManager
  | JobStore
  | Kv
  | LinkServer
  | Membership
  | Placer
  | Store
  | Trust
  | Volumes.Loader

/** Returns the effect that leaves the cluster. */
export const makeLeave = (gateway: Gateway): Effect.Effect<Effect.Effect<void>, never, Services> =>
  Effect.map(Effect.context<Services>(), (context) => Effect.provideContext(leave(gateway), context))

/** Like `Layer.build`, but a stuck finalizer cannot keep the scope from closing. */
export const build = Effect.fnUntraced(function*<A, E, R>(layer: Layer.Layer<A, E, R>) {
  const scope = yield* Effect.acquireRelease(
    Scope.make(),
    (scope, exit) => step("release resources", Effect.uninterruptible(Scope.close(scope, exit)))
  )
  return yield* Layer.buildWithScope(layer, scope)
})
