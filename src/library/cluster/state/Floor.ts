/** The oldest release that can run in one cluster with this one. Stored data has no such limit. PURE. */
import * as FeatureLevel from "./FeatureLevel.ts"

export const release: string = FeatureLevel.oldest.since

/** How to upgrade a cluster that is older. */
export const steps = "stop every node, install the new release on each machine, and start them again"

/** Whether a version of Shoal is older than `release`. */
export const isTooOld = (version: string): boolean => FeatureLevel.predates(version, FeatureLevel.oldest)
