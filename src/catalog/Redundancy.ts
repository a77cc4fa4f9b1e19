/** Turns a census into the report that `status`, `doctor`, the dashboard and the metrics show. */
import * as Arr from "effect/Array"
import type { ClusterView } from "../cluster/state/ClusterView.ts"
import { copies } from "./AntiEntropy.ts"
import * as CatalogPeers from "./CatalogPeers.ts"
import * as CatalogState from "./CatalogState.ts"
import type * as Census from "./Census.ts"

/** How well the retained versions are replicated. */
export interface Redundancy {
  /** The copies that each version should have: min(N, 3). */
  readonly target: number
  /** Versions with at least one copy, but fewer than `target`. */
  readonly underReplicated: number
  /** Versions that no reachable node holds. */
  readonly unavailable: number
  /** Up to three affected versions as `NAME@VERSION`: unavailable ones, if there are any. */
  readonly examples: ReadonlyArray<string>
  /** Nodes too old to report their copies. A master or replica among them is assumed to hold everything. */
  readonly unverified: ReadonlyArray<string>
  /** Obstacles to repair, each as `NODE: cause`. */
  readonly problems: ReadonlyArray<string>
}

/** Assesses the versions whose bundles the census looked for. The census must include this node. */
export const assess = ({ census, digests, state, view }: {
  readonly state: CatalogState.CatalogState
  readonly view: ClusterView
  readonly census: Census.Census
  readonly digests: ReadonlyArray<string>
}): Redundancy => {
  const target = Math.min(CatalogPeers.others(view).length + 1, copies)
  const unverified = census.filter((peer) => peer.state === "legacy").map(({ id }) => id)
  const keepers = new Set<string | undefined>([view.reign?.id, ...view.replicas])
  const assumed = Arr.countBy(unverified, (id) => keepers.has(id))
  const count = (digest: string) => assumed + Arr.countBy(census, ({ holds }) => holds(digest))
  const short = new Set(digests.filter((digest) => count(digest) < target))
  const affected = (short.size === 0 ? [] : CatalogState.records(state))
    .flatMap(({ versions }) => versions.map(({ manifest }) => manifest))
    .filter(({ bundle }) => short.has(bundle))
  const unavailable = affected.filter(({ bundle }) => count(bundle) === 0)
  return {
    target,
    underReplicated: affected.length - unavailable.length,
    unavailable: unavailable.length,
    examples: (unavailable.length > 0 ? unavailable : affected).slice(0, 3)
      .map(({ name, version }) => `${name}@${version.slice(0, 12)}`),
    unverified,
    problems: census.flatMap((peer) => {
      const problem = peer.state === "unreachable" ? "no response" : peer.problem
      return problem === undefined ? [] : [`${peer.id}: ${problem}`]
    })
  }
}
