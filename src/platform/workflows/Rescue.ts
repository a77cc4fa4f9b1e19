/** Gives a job to each execution whose inline run is lost. A node's gateway reports the runs whose instance has stopped or
 * whose time is up, and the master looks for those of the nodes that have gone. Nothing runs between those events. */
import * as Effect from "effect/Effect"
import * as FiberHandle from "effect/FiberHandle"
import * as FiberSet from "effect/FiberSet"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import type { GatewayLink } from "../../contract/LinkApi.ts"
import type * as WorkflowTicket from "../../contract/protocol/WorkflowTicket.ts"
import * as Background from "../../library/actor/Background.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import * as Lazy from "../lazy/Lazy.ts"
import type * as Sweep from "./Sweep.ts"
import * as WorkflowUse from "./WorkflowUse.ts"

/** The pauses between the sweeps for one event. A commit that was on its way at a crash may take effect after the first. */
const pauses = [0, "1 second", "30 seconds"] as const
/** A node that counts as dead may be running behind a partial partition, and then crash unnoticed. */
const deadPause = "5 minutes"
const backoff = Schedule.min([Schedule.exponential("100 millis"), Schedule.spaced("2 seconds")])

const withSweep = Lazy.fromImport(() => import("./Sweep.ts"))

const sweep = (target: Sweep.Target) =>
  Effect.flatMap(WorkflowUse.isPossible, (isPossible) => isPossible ? withSweep((_) => _.run(target)) : Effect.void)
    .pipe(
      Effect.tapError((error) => Effect.logDebug("cannot look for lost workflow runs", error)),
      Effect.retry(backoff),
      Effect.ignore
    )

const rescueReported = ({ keys, name, namespace }: WorkflowTicket.Lost) => {
  const target: Sweep.Target = {
    isWanted: (each, itsNamespace) => each === name && itsNamespace === namespace,
    isLost: (key) => keys.includes(key)
  }
  return Effect.forEach(pauses, (pause) => Effect.delay(sweep(target), pause), { discard: true })
}

const nameOf = ({ bootId, id }: Partial<WorkflowTicket.Stamp> = {}): string => `${id} ${bootId}`

/** Names the processes that may have runs. */
const listRunning = ({ lost, members }: ClusterView): ReadonlySet<string> =>
  new Set(members.filter(({ id, status }) => (status === "alive" || status === "suspect") && id !== lost).map(nameOf))

/** Sweeps when this node becomes the master, and then whenever another one fails, leaves or restarts. */
const watchMembers = Effect.gen(function*() {
  const cluster = yield* ClusterManager
  const sweeps = yield* FiberHandle.make()
  /** Undefined unless this node is the master. */
  let running: ReadonlySet<string> | undefined

  const sweepAll = sweep({ isLost: (_, stamp) => running?.has(nameOf(stamp)) === false })
  const hasDead = Effect.map(cluster.view, ({ members }) => members.some(({ status }) => status === "dead"))
  const rescue = Effect.gen(function*() {
    for (const pause of pauses) yield* Effect.delay(sweepAll, pause)
    while (yield* hasDead) yield* Effect.delay(sweepAll, deadPause)
  })

  yield* Stream.runForEach(cluster.views, (view) => {
    const before = running
    running = view.role === "master" ? listRunning(view) : undefined
    if (running === undefined) return FiberHandle.clear(sweeps)
    const hasLoss = before?.isSubsetOf(running) !== true
    return hasLoss ? FiberHandle.run(sweeps, Background.supervise("workflow rescue", rescue)) : Effect.void
  })
})

export const layer = (link: Pick<GatewayLink, "handle">) =>
  Layer.effectDiscard(Effect.gen(function*() {
    const fork = yield* FiberSet.makeRuntime<Sweep.Services>()
    link.handle({ lostRuns: (lost) => void fork(Background.supervise("workflow rescue", rescueReported(lost))) })
    yield* Background.fork("workflow rescue", watchMembers)
  }))
