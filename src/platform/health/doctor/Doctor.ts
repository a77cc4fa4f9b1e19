/** Runs the evaluation at once for `shoal doctor`. Unlike `Watch`, it asks every node directly, and tests their links. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { Keys } from "../../../library/cluster/keys/Keys.ts"
import * as Problems from "../../../library/cluster/Problems.ts"
import { Membership } from "../../../library/membership/Membership.ts"
import type * as Schemas from "../../api/Schemas.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import { JobStore } from "../../jobs/store/JobStore.ts"
import { Placer } from "../../placement/Placer.ts"
import * as ClusterCheck from "./ClusterCheck.ts"
import type * as Facts from "./Facts.ts"
import * as Findings from "./Findings.ts"
import * as GroupCheck from "./GroupCheck.ts"
import * as JobCheck from "./JobCheck.ts"
import * as LinkProbe from "./LinkProbe.ts"
import * as PeerProbe from "./PeerProbe.ts"
import { Exposure, maxTargets, Settings } from "./ProbeRpc.ts"
import * as ProblemCheck from "./ProblemCheck.ts"
import { SelfCheck } from "./SelfCheck.ts"
import * as Separations from "./Separations.ts"

export interface Options {
  readonly requiresToken: boolean
}

export const make = Effect.fnUntraced(function*({ requiresToken }: Options) {
  const jobs = yield* JobStore
  const keys = yield* Keys
  const membership = yield* Membership
  const placer = yield* Placer
  const [catalog, { examine }, ask] = [yield* Catalog, yield* SelfCheck, yield* PeerProbe.make]

  const checkup = Effect.gen(function*() {
    const roster = yield* ClusterCheck.roster
    const { active, self } = roster
    const [ids, others] = [active.map(({ id }) => id), active.filter(({ id }) => id !== self)]
    // The number of links grows quadratically, so a large cluster tests only those of this node.
    const targets = active.length > maxTargets ? [self] : ids
    const [own, reports, replication, held, joined] = yield* Effect.all([
      examine(ids),
      Effect.forEach(others, (member) => ask(member, targets), { concurrency: LinkProbe.concurrency }),
      catalog.inspect,
      Effect.option(keys.list),
      Effect.timeoutOption(membership.ready, "2 seconds")
    ], { concurrency: "unbounded" })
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
    const listeners = own.outcomes.length === 0 ? [] : [
      { check: "public", isWell: true, text: "the domains answer on the public listeners", remedy: null }
    ]
    return {
      node: self,
      nodes: nodes.filter(({ settings }) => settings !== undefined).map(({ id }) => id).sort(),
      findings: ProblemCheck.merge([
        ...Findings.of({ ...facts, keys: Option.getOrUndefined(held) }),
        ...yield* ClusterCheck.examine(roster, nodes),
        ...GroupCheck.separations(yield* Separations.inUse(separated)),
        ...yield* JobCheck.examine(jobs),
        ...listeners
      ], nodes)
    } satisfies Schemas.Checkup
  })
  const context = yield* Effect.context<Effect.Services<typeof checkup>>()
  return { checkup: Effect.provideContext(checkup, context) }
})
