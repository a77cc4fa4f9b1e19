/** Makes a master that runs 0.11.0 give every layout a tiebreaker, which is a setting there. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import * as ClusterView from "../../library/cluster/state/ClusterView.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import type { Catalog } from "../catalog/Catalog.ts"
import * as Kind from "../catalog/Kind.ts"
import type { Layout } from "./Layout.ts"

export const kind: Kind.Kind<boolean> = Kind.make({ name: "kvtiebreaker", schema: Schema.Boolean })

const name = Manifest.FunctionName.make("enabled")

/** A still older cluster is left as it is, because this node is about to refuse it. */
export const lacksTiebreaker = (view: ClusterView.ClusterView, layout: Layout | undefined): boolean =>
  layout !== undefined && layout.tiebreaker === undefined &&
  ClusterView.master(view)?.meta?.level === FeatureLevel.oldest.level

/** The caller repeats it, so a failure is only logged. */
export const requireTiebreaker = Effect.fnUntraced(function*(catalog: Catalog["Service"]): Effect.fn.Return<void> {
  if (Option.contains(yield* catalog.value(kind, name), true)) return
  yield* Effect.catch(
    catalog.update(kind, name, () => Result.succeed(true)),
    ({ message: cause }) => Effect.annotateLogs(Effect.logDebug("cannot turn on the tiebreaker"), { cause })
  )
})
