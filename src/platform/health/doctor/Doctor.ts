/** Runs the evaluation at once for `shoal doctor`. Unlike `Watch`, it asks every node directly, and tests their links. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Problems from "../../../library/actor/Problems.ts"
import { Keys } from "../../../library/cluster/keys/Keys.ts"
import { Membership } from "../../../library/membership/Membership.ts"
import type * as Schemas from "../../api/Schemas.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import { JobStore } from "../../jobs/store/JobStore.ts"
import { Placer } from "../../placement/Placer.ts"
import { Activity } from "../activity/Activity.ts"
import * as CallCheck from "./CallCheck.ts"
import * as Check from "./Check.ts"
import * as ClusterCheck from "./ClusterCheck.ts"
import * as CoreChecks from "./CoreChecks.ts"
import type * as Facts from "./Facts.ts"
import * as Findings from "./Findings.ts"
import * as GroupCheck from "./GroupCheck.ts"
import * as JobCheck from "./JobCheck.ts"
import * as KvPairCheck from "./KvPairCheck.ts"
import * as LazyWorkflowCheck from "./LazyWorkflowCheck.ts"
import * as LinkProbe from "./LinkProbe.ts"
import * as PeerProbe from "./PeerProbe.ts"
import * as PreviewProblems from "./PreviewProblems.ts"
import { Exposure, maxTargets, Settings } from "./ProbeRpc.ts"
import * as RetryCheck from "./RetryCheck.ts"
import { SelfCheck } from "./SelfCheck.ts"
import * as VersionsInUse from "./VersionsInUse.ts"
import * as WorkCheck from "./WorkCheck.ts"

const readMs = 3000

export interface Options {
  readonly requiresToken: boolean
}

export const make = Effect.fnUntraced(function*({ requiresToken }: Options) {
  const activity = yield* Activity
  const jobs = yield* JobStore
  const keys = yield* Keys
  const membership = yield* Membership
  const placer = yield* Placer
  const catalog = yield* Catalog
  const { examine } = yield* SelfCheck
  const ask = yield* PeerProbe.make

  const checkup = Effect.gen(function*() {
    const roster = yield* ClusterCheck.roster
    const { active, self } = roster
    const ids = active.map(({ id }) => id)
    const others = active.filter(({ id }) => id !== self)
    // The number of links grows quadratically, so a large cluster tests only those of this node.
    const targets = active.length > maxTargets ? [self] : ids
    const [own, reports, replication, held, joined, { ledger, now }] = yield* Effect.all([
      examine(ids),
      Effect.forEach(others, (member) => ask(member, targets), { concurrency: LinkProbe.concurrency }),
      catalog.inspect,
      Effect.option(keys.list),
      Effect.timeoutOption(membership.ready, "2 seconds"),
      activity.read(readMs)
    ], { concurrency: "unbounded" })
    const unixNow = yield* Clock.currentTimeMillis
    const hasJoined = Option.isSome(joined)
    const facts = { ...own.facts, ...roster, hasJoined, reports, requiresToken, replication }
    const problems = [...yield* Problems.list, ...own.problems]
    // A silent peer already fails the connection check.
    const silent = new Set(own.facts.peers.flatMap(({ id, silent }) => silent === undefined ? [] : id))
    const nodes: ReadonlyArray<Facts.Report> = [
      {
        id: self,
        problems,
        exposure: yield* Exposure,
        settings: yield* Settings,
        nodeVersion: own.facts.machine.nodeVersion
      },
      ...reports.filter(({ id }) => !silent.has(id))
    ]
    const separated = (yield* placer.survey).flatMap(({ id, separations = [] }) =>
      separations.map((separation) => ({ ...separation, node: id }))
    )
    const find = yield* VersionsInUse.read
    const ofCalls = CallCheck.examine(ledger, now, find)
    const listeners = own.outcomes.length === 0
      ? []
      : [Check.pass("public", "the domains answer on the public listeners")]
    return {
      node: self,
      nodes: nodes.filter(({ settings }) => settings !== undefined).map(({ id }) => id).sort(),
      findings: Findings.of(PreviewProblems.demote([
        ...CoreChecks.of({ ...facts, keys: Option.getOrUndefined(held) }),
        ...yield* ClusterCheck.examine(roster, nodes),
        ...GroupCheck.separations(yield* VersionsInUse.filter(separated)),
        ...yield* JobCheck.examine(jobs, (yield* Catalog).isRemoved),
        ...yield* LazyWorkflowCheck.examine,
        ...yield* KvPairCheck.examine,
        ...listeners,
        ...ofCalls,
        ...WorkCheck.examine(ledger, { now, unixNow }, find),
        ...yield* RetryCheck.examine(ofCalls),
        ...nodes.flatMap(({ id, problems }) => Check.reportedBy(id, problems))
      ], yield* PreviewProblems.find))
    } satisfies Schemas.Checkup
  })
  const context = yield* Effect.context<Effect.Services<typeof checkup>>()
  return { checkup: Effect.provideContext(checkup, context) }
})
