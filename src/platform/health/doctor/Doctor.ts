/** Runs the evaluation at once for `shoal doctor`. Unlike `Watch`, it asks every node directly, and tests their links. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import type { Keys } from "../../../library/cluster/keys/Keys.ts"
import * as Problems from "../../../library/cluster/Problems.ts"
import type { Membership } from "../../../library/membership/Membership.ts"
import type * as Schemas from "../../api/Schemas.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import type { JobStore } from "../../jobs/store/JobStore.ts"
import type { Placer } from "../../placement/Placer.ts"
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

export type { Probes } from "./LinkProbe.ts"

export interface Options extends ClusterCheck.Options {
  readonly membership: Membership["Service"]
  readonly keys: Keys["Service"]
  readonly jobs?: JobStore["Service"]
  readonly placer?: Placer["Service"] | undefined
  readonly requiresToken?: boolean | undefined
}

export const make = Effect.fnUntraced(function*(
  { jobs, keys, membership, placer, requiresToken, ...options }: Options
) {
  const [catalog, { examine }, ask] = [yield* Catalog, yield* SelfCheck, yield* PeerProbe.make]
  const context = yield* Effect.context<Catalog | ClusterManager>()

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
    const separated = (placer ? yield* placer.survey : []).flatMap(({ id, separations = [] }) =>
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
        ...yield* ClusterCheck.examine(options, roster, nodes),
        ...GroupCheck.separations(yield* Separations.inUse(separated)),
        ...jobs ? yield* JobCheck.examine(jobs) : [],
        ...listeners
      ], nodes)
    } satisfies Schemas.Checkup
  })
  return { checkup: Effect.provideContext(checkup, context) }
})
