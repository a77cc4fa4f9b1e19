/** The oldest release that can run in one cluster with this one. Stored data has no such limit. PURE. */
import * as FeatureLevel from "./FeatureLevel.ts"
import * as NodeMeta from "./NodeMeta.ts"

export const release: string = FeatureLevel.oldest.since

/** How to upgrade a cluster that is older. */
export const steps = "stop every node, install the new release on each machine, and start them again"

/** Whether a version of Shoal is older than `release`. */
export const isTooOld = (version: string): boolean => FeatureLevel.predates(version, FeatureLevel.oldest)

/** Whether a function node is older than `release`. Its own `release` may be a label, so its level decides. */
export const isBelow = (meta: NodeMeta.NodeMeta): boolean => !FeatureLevel.supports(meta, FeatureLevel.oldest)

/** Says why this release cannot run beside a node. An upgrade's history keeps 300 characters, with its own prefix. */
export const explain = (node: string, version: string): string =>
  `${node} runs Shoal ${version}, and a running cluster can be upgraded only from ${release}: ${steps}`

/** Reads metadata for a node that started at `since`. An old node that started later counts as a member without a
 * role, so it gets no role or calls. The earlier ones come from the saved member list, and stand for peers that have
 * yet to start this release, so they count as any other node that is down. */
export const readMeta = (since: number) => (bytes: Uint8Array, startedAt: number): NodeMeta.NodeMeta | undefined => {
  const meta = NodeMeta.decode(bytes)
  return meta !== undefined && isBelow(meta) && startedAt > since ? undefined : meta
}
