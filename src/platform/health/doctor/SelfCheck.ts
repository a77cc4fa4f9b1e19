/** Examines this node, and keeps the results in its `Problems`. `Watch` runs the routine parts in the background, and
 * `shoal doctor` runs all of them at once. No check starts or calls a function. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as PeerClient from "../../../library/cluster/PeerClient.ts"
import * as Problems from "../../../library/cluster/Problems.ts"
import type { ClusterView, MemberView } from "../../../library/cluster/state/ClusterView.ts"
import * as FeatureLevel from "../../../library/cluster/state/FeatureLevel.ts"
import * as Uplinks from "../../../library/cluster/state/Uplinks.ts"
import { monotonicTime } from "../../../library/membership/Alarm.ts"
import { Membership } from "../../../library/membership/Membership.ts"
import { isActive } from "../../../library/swim/Member.ts"
import type { Catalog } from "../../catalog/Catalog.ts"
import { CatalogNode } from "../../catalog/CatalogNode.ts"
import * as CatalogState from "../../catalog/CatalogState.ts"
import * as Manifest from "../../functions/Manifest.ts"
import * as Group from "../../functions/protocol/Group.ts"
import { machineOf } from "../../functions/protocol/Volume.ts"
import { LocalGateway } from "../../placement/LocalGateway.ts"
import { StatsStore } from "../../telemetry/stats/StatsRpc.ts"
import type { Outcome } from "../../upgrade/Baseline.ts"
import * as CallCheck from "./CallCheck.ts"
import type * as Facts from "./Facts.ts"
import * as Findings from "./Findings.ts"
import * as LinkProbe from "./LinkProbe.ts"
import * as ListenerCheck from "./ListenerCheck.ts"
import { ProbeRpc } from "./ProbeRpc.ts"
import * as Separations from "./Separations.ts"

export interface Examination {
  /** `Findings` judges these measurements. */
  readonly facts: Facts.Local
  /** The results of the other checks. */
  readonly problems: ReadonlyArray<Problems.Problem>
  readonly outcomes: ReadonlyArray<Outcome>
}

export class SelfCheck extends Context.Service<SelfCheck, {
  /** Runs every check, and tests the links to `targets`. */
  readonly examine: (targets: ReadonlyArray<string>) => Effect.Effect<Examination>
  /** Runs the checks that are due in a round of `Watch`. */
  readonly routine: (round: number) => Effect.Effect<void>
}>()("shoal/admin/doctor/SelfCheck") {}

export const freeDisk = Metric.gauge("shoal_disk_free_bytes", { description: "Free space in the data directory" })

export const separatedMembers = Metric.gauge("shoal_group_separated_members", {
  description: "Versions in use that this node runs outside their group, by cause"
})

/** The machine and the listeners are examined every second round, and the link to the uplink in one of this many. */
const linkRounds = 20
const maxRetested = 2
const conflictMs = { fails: 300_000, warns: 3_600_000 }

/** Lists two nodes that this node already talks to. The master has no uplink, and gets two replicas. */
export const neighborsOf = (view: ClusterView): ReadonlyArray<MemberView> => {
  const find = (id: string) => view.members.filter((each) => each.id === id && each.status === "alive")
  const workers = view.members.filter(({ id, role }) => role === "worker" && id !== view.self).slice(0, 2)
  return [...Uplinks.own(view, 3), ...workers.map(({ id }) => id)].flatMap(find)
    .filter(({ meta }) => FeatureLevel.supports(meta, FeatureLevel.v4)).slice(0, 2)
}

/** Reports that another process has claimed this node's name. That process stops, so it cannot report the conflict. */
const watchName = Effect.map(Membership, ({ statistics }) => {
  let last = { count: 0, at: -Infinity }
  return Effect.gen(function*(): Effect.fn.Return<ReadonlyArray<Problems.Problem>> {
    const [count = 0, now] = [(yield* statistics).rejected["name-in-use"], yield* monotonicTime]
    if (count > last.count) last = { count, at: now }
    return now - last.at >= conflictMs.warns ? [] : [{
      check: "names",
      message: "another node tried to join under this node's name",
      remedy: "`shoal logs --level warn` shows its address, with the reason name-in-use. Give it another name, or " +
        "switch it off if it is a copy of this machine.",
      isWarning: now - last.at >= conflictMs.fails
    }]
  })
})

const watchCalls = Effect.gen(function*() {
  const [stats, { recordStore }, gateway] = [yield* StatsStore, yield* CatalogNode, yield* LocalGateway]
  const liveVersion = (name: string): string | undefined => {
    const record = gateway.stopped.has(name) ? undefined : recordStore.get(name)
    return record &&
      Option.getOrUndefined(CatalogState.resolve(record, { _tag: "Alias", alias: Manifest.live }))?.version
  }
  let state: CallCheck.State = new Map()
  return (now: number): ReadonlyArray<Problems.Problem> => {
    const totals = stats.read().map(({ counts, errors, name }) =>
      [name, { errors, total: counts.reduce((sum, count) => sum + count, 0) }] as const
    )
    return CallCheck.problemsOf(state = CallCheck.update(state, new Map(totals), { now, liveVersion }))
  }
})

/** Updates `separatedMembers`, which has no series until a member first moves out. */
const watchGroups = Effect.map(LocalGateway, (gateway) => {
  let hasSeries = false
  return Effect.gen(function*() {
    const load = Option.getOrNull(yield* Effect.timeoutOption(gateway.load, "1 second"))
    if (load === null) return
    const separations = yield* Separations.inUse(load.separations ?? [])
    hasSeries ||= separations.length > 0
    for (const cause of hasSeries ? Group.causes : []) {
      const { length } = separations.filter((each) => each.cause === cause)
      yield* Metric.update(Metric.withAttributes(separatedMembers, { cause }), length)
    }
  })
})

export const make = Effect.gen(function*() {
  const probes = yield* LinkProbe.Probing
  const [cluster, { call }] = [yield* ClusterManager, yield* PeerClient.make(ProbeRpc)]
  const measure = yield* LinkProbe.make(yield* Membership, probes)
  const [checkListeners, checkName, checkCalls] = [yield* ListenerCheck.make, yield* watchName, yield* watchCalls]
  const provide = Effect.provideContext(yield* Effect.context<Catalog>())
  const countSeparated = provide(yield* watchGroups)
  /** The nodes whose links failed their last test. */
  let suspects: ReadonlyArray<string> = []

  const checkCounters = Effect.tap(
    Effect.zipWith(checkName, Effect.map(monotonicTime, checkCalls), (a, b) => [...a, ...b]),
    (problems) => Problems.replace("counters", problems)
  )

  const checkMachine = Effect.fnUntraced(function*(targets: ReadonlyArray<string>) {
    const { members, self } = yield* cluster.view
    const facts = yield* measure(
      members.filter(({ id, status }) => id !== self && targets.includes(id) && isActive(status))
    )
    // A peer may be restarting, so a link is a problem only once it has failed twice.
    const failing = facts.peers.filter((peer) => Findings.linkProblemsOf({ ...facts, peers: [peer] }, self).length > 0)
    if (targets.length > 0) {
      const peers = failing.filter(({ id }) => suspects.includes(id))
      suspects = failing.map(({ id }) => id)
      yield* Problems.replace("links", Findings.linkProblemsOf({ ...facts, peers }, self))
    }
    if (facts.machine.disk !== undefined) yield* Metric.update(freeDisk, facts.machine.disk.free)
    yield* Problems.replace("machine", Findings.machineProblemsOf(facts))
    return facts
  })

  const checkPublic = Effect.fnUntraced(function*(isThorough: boolean) {
    const view = yield* cluster.view
    // During an upgrade, an older node may still serve the listeners, and would pass the requests on to the functions.
    const isShared = view.members.some(({ id, meta, status }) =>
      isActive(status) && machineOf(id) === machineOf(view.self) && !FeatureLevel.supports(meta, FeatureLevel.v4)
    )
    if (isShared) return { problems: [], outcomes: [] }
    const own = view.members.filter(({ id }) => id === view.self).map(({ address }) => address.host)
    const witnesses = neighborsOf(view).map((member): ListenerCheck.Witness => (visits) =>
      Effect.orElseSucceed(call({ member, within: "4 seconds" }, (_) => _.ProbeVisit({ visits })), () => undefined)
    )
    const addresses = probes.addresses?.(own) ?? own
    return yield* Effect.tap(
      provide(checkListeners({ addresses, witnesses, isThorough })),
      ({ problems }) => Problems.replace("listeners", problems)
    )
  })

  return SelfCheck.of({
    examine: (targets) =>
      Effect.map(
        Effect.all([checkMachine(targets), checkPublic(true), checkCounters, countSeparated], { concurrency: 2 }),
        ([facts, { outcomes, problems }, counted]) => ({ facts, outcomes, problems: [...problems, ...counted] })
      ),
    routine: Effect.fnUntraced(function*(round) {
      yield* checkCounters
      if (round % 2 === 1) return
      yield* countSeparated
      const due = round % linkRounds === 2 ? neighborsOf(yield* cluster.view).slice(0, 1).map(({ id }) => id) : []
      yield* Effect.all([checkMachine([...suspects.slice(0, maxRetested), ...due]), checkPublic(false)], {
        concurrency: 2
      })
    })
  })
})
