/** Decides whether the cluster may use a feature level: every node supports it, and no upgrade can roll back to a release that
 * does not. PURE. */
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { ClusterView } from "../cluster/state/ClusterView.ts"
import * as FeatureLevel from "../cluster/state/FeatureLevel.ts"
import * as CatalogState from "./CatalogState.ts"

/** A feature was requested before the whole cluster supports it. Nothing was changed. Retry after the upgrade is
 * finalized. */
export class FeatureUnavailable extends Schema.TaggedError<FeatureUnavailable>()("FeatureUnavailable", {
  feature: Schema.String,
  since: Schema.String,
  /** The nodes that hold the feature back. Empty if only an unfinalized upgrade does. */
  nodes: Schema.Array(Schema.String)
}) {
  override get message(): string {
    const remedy = this.nodes.length === 0
      ? "the last upgrade can still be rolled back, so run `shoal upgrade finalize` first"
      : `upgrade ${this.nodes.join(", ")}, or run \`shoal forget NAME\` for a failed node that will not return`
    return `${this.feature} requires Shoal ${this.since} or later on every node: ${remedy}`
  }
}

/** Reads the fields of the stored upgrade state that every release has. */
const decodeUpgrade = Schema.decodeUnknownOption(Schema.fromJsonString(Schema.Struct({
  upgrade: Schema.Struct({ final: Schema.Boolean, release: Schema.Struct({ from: Schema.String }) })
})))

export interface Cluster {
  readonly view: Pick<ClusterView, "members">
  readonly state: CatalogState.CatalogState
}

/** Whether a level may be used. Defaults fall back to the old format until it may. */
export const isOpen = ({ state, view }: Cluster, needed: FeatureLevel.FeatureLevel): boolean => {
  if (FeatureLevel.lagging(view.members, needed).length > 0) return false
  const text = CatalogState.get(state, "platform/shoal")?.value?.text
  return text === undefined || !Option.exists(
    decodeUpgrade(text),
    ({ upgrade }) => !upgrade.final && FeatureLevel.predates(upgrade.release.from, needed)
  )
}

/** Guards an explicit request. `feature` is the subject of the error message, such as "erasing a version". */
export const check = (
  cluster: Cluster,
  needed: FeatureLevel.FeatureLevel,
  feature: string
): Result.Result<void, FeatureUnavailable> =>
  isOpen(cluster, needed) ? Result.void : Result.fail(
    new FeatureUnavailable({ feature, since: needed.since, nodes: FeatureLevel.lagging(cluster.view.members, needed) })
  )
