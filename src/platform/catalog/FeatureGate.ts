/** Decides whether the cluster may use a feature level. Every node must support the level. In addition, a rollback to a
 * release that lacks the level must no longer be possible. PURE. */
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import * as Floor from "../../library/cluster/state/Floor.ts"
import * as CatalogState from "./CatalogState.ts"
import * as Kind from "./Kind.ts"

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
      : `upgrade ${this.nodes.join(", ")}, or run \`shoal forget NAME\` if a node is permanently gone`
    return `${this.feature} requires Shoal ${this.since} or later on every node: ${remedy}`
  }
}

/** The fields of the stored upgrade state that the gate needs. */
const Upgrade = Schema.Struct({
  upgrade: Schema.Struct({ final: Schema.Boolean, release: Schema.Struct({ from: Schema.String }) })
})

/** Use this kind only for reads. `Upgrade` omits most of the stored fields, so a write would lose them. */
export const upgradeKind = Kind.make({ name: "platform", schema: Upgrade })

export interface Cluster {
  readonly view: Pick<ClusterView, "members">
  readonly state: CatalogState.CatalogState
}

type Input = Cluster | Pick<Cluster, "view"> & { readonly upgrade: typeof Upgrade.Type | undefined }

const upgradeOf = (cluster: Input): typeof Upgrade.Type | undefined => {
  if ("upgrade" in cluster) return cluster.upgrade
  const text = CatalogState.get(cluster.state, "platform/shoal")?.value?.text
  return text === undefined ? undefined : Option.getOrUndefined(upgradeKind.decode(text))
}

/** Whether the cluster may use a feature level. While this is false, features that are enabled by default keep using
 * the old format. */
export const isOpen = (cluster: Input, needed: FeatureLevel.FeatureLevel): boolean => {
  if (FeatureLevel.lagging(cluster.view.members, needed).length > 0) return false
  const upgrade = upgradeOf(cluster)?.upgrade
  if (upgrade === undefined || upgrade.final) return true

  // A cluster cannot return to a release that is too old, whatever the stored upgrade says.
  const { from } = upgrade.release
  return Floor.isTooOld(from) || !FeatureLevel.predates(from, needed)
}

/** Fails if a user requests a feature that the cluster cannot use yet. The error message begins with `feature`, such as
 * "erasing a version". */
export const check = (
  cluster: Input,
  needed: FeatureLevel.FeatureLevel,
  feature: string
): Result.Result<void, FeatureUnavailable> =>
  isOpen(cluster, needed) ? Result.void : Result.fail(
    new FeatureUnavailable({ feature, since: needed.since, nodes: FeatureLevel.lagging(cluster.view.members, needed) })
  )
