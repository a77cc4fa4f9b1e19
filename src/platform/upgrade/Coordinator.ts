/** Polls the release source and executes the actions that `Planner` chooses. The loops run on every node, but
 * wait until the node is the master. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import * as Background from "../../library/actor/Background.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as Member from "../../library/swim/Member.ts"
import * as CanaryAnalysis from "../rollout/CanaryAnalysis.ts"
import * as Reconcile from "../rollout/Reconcile.ts"
import type * as RolloutState from "../rollout/RolloutState.ts"
import * as Commands from "./Commands.ts"
import { Infrastructure } from "./Infrastructure.ts"
import { LocalNode } from "./LocalNode.ts"
import * as Pacing from "./Pacing.ts"
import * as Planner from "./Planner.ts"
import type { Release } from "./Release.ts"
import { ReleaseSource } from "./ReleaseSource.ts"
import * as UpgradeGate from "./UpgradeGate.ts"
import type { UpgradeStore } from "./UpgradeStore.ts"

export interface Settings {
  /** Whether to report new releases without upgrading automatically. */
  readonly announce: boolean
  readonly plan: RolloutState.Plan
}

/** How often the loop runs while an upgrade is in progress. */
const busyEvery = "200 millis"
/** The number of launch IDs to generate for each planner step, which limits how many nodes one step can launch. */
const maxIds = 8

const id = Effect.map(
  Effect.all([Random.nextIntBetween(0, 0xffffffff), Random.nextIntBetween(0, 0xffffffff)]),
  (halves) => halves.map((half) => half.toString(16).padStart(8, "0")).join("")
)

/** Starts the master's reconcile loop. */
export const start = Effect.fnUntraced(function*(store: UpgradeStore) {
  const cluster = yield* ClusterManager
  const infrastructure = yield* Infrastructure
  const own = yield* LocalNode
  const gate = yield* UpgradeGate.make
  const mustWait = Pacing.make(Effect.flatMap(yield* UpgradeGate.Examiner, (_) => _.findStarved))
  let refusedAt: number | undefined

  const handOver = (to: string) =>
    Effect.catch(cluster.handover(Member.id(to)), ({ message: cause }) =>
      Effect.gen(function*() {
        refusedAt = yield* Clock.currentTimeMillis
        yield* Effect.annotateLogs(Effect.logInfo("could not hand over the master role to another node; will retry"), {
          to,
          cause
        })
      }))

  const step = Effect.gen(function*() {
    const record = yield* store.read
    const { upgrade } = record
    if (upgrade === undefined) return false
    const isGrowing = upgrade.release.verdict === undefined
    const write = (next: typeof record) =>
      store.update((now) => now.revision === record.revision ? Result.succeed(next) : Result.fail("changed" as const))
    const nodes = yield* store.nodes
    const verdict = yield* gate.check(record, nodes, yield* Clock.currentTimeMillis)
    const at = yield* Clock.currentTimeMillis
    if (verdict._tag === "Broken") yield* write(Commands.revert(record, verdict.reason, { at, master: own.name }))
    if (verdict._tag !== "Open") return false
    const action = Planner.step(record, {
      at,
      self: own.name,
      nodes,
      successor: infrastructure.successor,
      numbers: isGrowing ? yield* store.numbersOf(record) : CanaryAnalysis.none,
      canReturn: !isGrowing || (yield* store.answers(upgrade.release.from)),
      ids: yield* Effect.replicateEffect(id, maxIds),
      refusedAt
    })
    if (action._tag === "Wait") return false
    if (action._tag === "Write" && Pacing.mayDelay(upgrade, action.record.upgrade, at) && (yield* mustWait)) {
      return false
    }
    if (action._tag === "HandOver") yield* handOver(action.to)
    else yield* Effect.andThen(gate.prepare(record, action.record), write(action.record))
    return action._tag === "Write"
  })

  const reconcile = Reconcile.run(step).pipe(
    Effect.catch((error) =>
      Effect.annotateLogs(Effect.logDebug("upgrade step failed; retrying"), {
        cause: typeof error === "string" ? error : error.message
      })
    )
  )
  const idle = yield* store.idleWait
  yield* Background.onMaster(
    "upgrade coordination",
    cluster,
    Effect.gen(function*() {
      yield* reconcile
      yield* Commands.isRunning(yield* store.read) ? Effect.sleep(busyEvery) : idle()
    })
  )
})

/** Polls for a newer release. A result is recorded only after two consecutive polls agree, because a single response
 * could come from a stale cache. */
export const startPolling = Effect.fnUntraced(function*(store: UpgradeStore, settings: Settings) {
  const cluster = yield* ClusterManager
  const source = yield* ReleaseSource
  const own = yield* LocalNode
  let before: Option.Option<Release> | undefined
  let failures = 0
  let waitMs: number | undefined

  const recordRelease = Effect.fnUntraced(function*(release: Release | undefined) {
    const now = {
      ...settings,
      at: yield* Clock.currentTimeMillis,
      running: own.version,
      master: own.name,
      size: (yield* store.nodes).length
    }
    if (Planner.recordRelease(yield* store.read, release, now) === undefined) return
    yield* Effect.ignore(
      store.update((record) =>
        Result.fromNullishOr(Planner.recordRelease(record, release, now), () => "known" as const)
      )
    )
  })

  const poll = Effect.gen(function*() {
    const answer = yield* Effect.result(source.newest(own.version))
    if (Result.isFailure(answer)) {
      failures++
      waitMs = answer.failure.waitMs
      before = undefined
      const { message } = answer.failure
      if (failures === 1) {
        yield* Effect.annotateLogs(Effect.logWarning("cannot read the release source"), {
          source: source.name,
          cause: message
        })
      }
      return yield* Effect.ignore(store.update((record) => Planner.recordSourceError(record, message)))
    }
    failures = 0
    waitMs = undefined
    const found = answer.success
    const isSame = before !== undefined && digestOf(before) === digestOf(found)
    before = found
    if (isSame) yield* recordRelease(Option.getOrUndefined(found))
  })

  yield* Background.onMaster(
    "release polling",
    cluster,
    Effect.gen(function*() {
      yield* poll
      yield* Effect.sleep(source.pauseMs({ failures, waitMs, draw: yield* Random.next }))
      if ((yield* cluster.view).role !== "master") before = undefined
    })
  )
})

const digestOf = (release: Option.Option<Release>): string | undefined => Option.getOrUndefined(release)?.digest
