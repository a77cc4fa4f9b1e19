/** Keeps a version out of the catalog until every node can read its options. */
import * as Effect from "effect/Effect"
import type * as Manifest from "../../contract/Manifest.ts"
import type { Options } from "../../contract/options/Options.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import type { CatalogNode } from "./CatalogNode.ts"
import { Invalid } from "./CatalogRpc.ts"
import * as FeatureGate from "./FeatureGate.ts"

const findFeature = ({ kv = {}, origins, releaseExport, transactions }: Options = {}): string | undefined => {
  if (Object.values(kv).some(KvNames.isDatabase)) return `"sql"`
  if (releaseExport !== undefined) return "a release export"
  if (transactions === false) return `"transactions": false`
  return origins && "a version that 0.12.0 deployed"
}

export const admit = Effect.fnUntraced(function*(
  { peers, recordStore }: Pick<CatalogNode["Service"], "peers" | "recordStore">,
  { options }: Pick<Manifest.Manifest, "options">
): Effect.fn.Return<void, Invalid> {
  const feature = findFeature(options)
  if (feature === undefined) return
  const cluster = { view: yield* peers.view, state: recordStore.state }
  const gate = FeatureGate.check(cluster, FeatureLevel.v10, feature)
  if (gate._tag === "Failure") return yield* new Invalid({ detail: gate.failure.message })
})
