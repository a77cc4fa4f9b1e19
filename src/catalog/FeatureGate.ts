/** Decides whether the cluster may use a feature level. Every node must support the level, and it must no longer be
 * possible to roll back to a release without that support. PURE. */
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { ClusterView } from "../cluster/state/ClusterView.ts"
import * as FeatureLevel from "../cluster/state/FeatureLevel.ts"
import * as CatalogState from "./CatalogState.ts"

/** The requested feature is not yet supported by the whole cluster. Nothing was changed. Retry after the upgrade is
 * finalized. */
export class FeatureUnavailable extends Schema.TaggedError<FeatureUnavailable>()("FeatureUnavailable", {
  feature: Schema.String,
  since: Schema.String,
  /** The nodes that do not support the feature. Empty if all nodes support it but the last upgrade has not been
   * finalized. */
  nodes: Schema.Array(Schema.String)
}) {
  override get message(): string {
    const remedy = this.nodes.length === 0
      ? "the last upgrade has not been finalized and could still be rolled back; run `shoal upgrade finalize` first"
      : `upgrade ${this.nodes.join(", ")}, or run \`shoal forget NAME\` for a failed node that will not return`
    return `${this.feature} requires Shoal ${this.since} or later on every node: ${remedy}`
  }
}

/** Decodes the stored upgrade state, reading only the fields that are common to all releases. */
const decodeUpgrade = Schema.decodeUnknownOption(Schema.fromJsonString(Schema.Struct({
  upgrade: Schema.Struct({ final: Schema.Boolean, release: Schema.Struct({ from: Schema.String }) })
})))

export interface Cluster {
  readonly view: Pick<ClusterView, "members">
  readonly state: CatalogState.CatalogState
}

/** Whether the cluster may use a feature level. While this is false, features that are enabled by default keep using
 * the old format. */
export const isOpen = ({ state, view }: Cluster, needed: FeatureLevel.FeatureLevel): boolean => {
  if (FeatureLevel.lagging(view.members, needed).length > 0) return false
  const text = CatalogState.get(state, "platform/shoal")?.value?.text
  return text === undefined || !Option.exists(
    decodeUpgrade(text),
    ({ upgrade }) => !upgrade.final && FeatureLevel.predates(upgrade.release.from, needed)
  )
}

/** Fails if a user requests a feature that the cluster cannot use yet. `feature` starts the error message, as in
 * "erasing a version". */
export const check = (
  cluster: Cluster,
  needed: FeatureLevel.FeatureLevel,
  feature: string
): Result.Result<void, FeatureUnavailable> =>
  isOpen(cluster, needed) ? Result.void : Result.fail(
    new FeatureUnavailable({ feature, since: needed.since, nodes: FeatureLevel.lagging(cluster.view.members, needed) })
  )
