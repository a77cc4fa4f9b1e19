/** Adapts the options for an app's static files to a cluster that has older nodes. */
import * as Effect from "effect/Effect"
import type { Options } from "../../contract/options/Options.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import * as OldNodes from "../client/OldNodes.ts"

/** Fails if a node cannot serve the static directory. Drops `hashedAssets` instead, because it is a default. */
export const supportedBy = Effect.fnUntraced(function*(server: URL, options: Options) {
  const { hashedAssets, ...rest } = options
  const check = OldNodes.reject(server, "serving a static directory", FeatureLevel.v2)
  if (options.staticDirectory !== undefined) return yield* Effect.as(check, options)
  return hashedAssets === undefined || (yield* Effect.isSuccess(check)) ? options : rest
})
