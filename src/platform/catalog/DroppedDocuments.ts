/** Warns when a workspace's server loses a document that its live version has. The bundler only guesses which ones the
 * server reads, and does not know the live version. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Documents from "../../contract/Documents.ts"
import type * as Manifest from "../../contract/Manifest.ts"
import type { Bundles } from "./Bundles.ts"
import * as CatalogState from "./CatalogState.ts"
import { type Dependencies, expand } from "./ExtractedAssets.ts"
import * as StartCommand from "./StartCommand.ts"

/** Returns undefined for a bundle that cannot be read, which must not stop the deploy that replaces it. */
const documentsOf = Effect.fnUntraced(function*(bundles: Bundles, digest: string) {
  yield* bundles.ensure(digest)
  const stored = yield* bundles.index(digest)
  const index = stored && Result.getOrUndefined(yield* expand(bundles, stored))
  const names = index?.files.flatMap(({ path }) => {
    if (path.startsWith(`${Documents.directory}/`)) return Documents.directory
    return Documents.isFile(path) ? path : []
  })
  return names && new Set(names)
}, Effect.orElseSucceed(() => undefined))

export const check = Effect.fnUntraced(function*(
  { bundles, recordStore }: Pick<Dependencies, "bundles" | "recordStore">,
  { bundle, name, options }: Pick<Manifest.Manifest, "bundle" | "name" | "options">
): Effect.fn.Return<ReadonlyArray<string>> {
  const live = CatalogState.liveManifest(recordStore.state, name)
  if (options?.runtime !== "process" || live?.options?.runtime !== "process" || live.bundle === bundle) return []
  const before = yield* documentsOf(bundles, live.bundle)
  if (before === undefined || before.size === 0) return []

  const dropped = [...before.difference((yield* documentsOf(bundles, bundle)) ?? before)]
  if (dropped.length === 0) return []
  // An app at the root of its files is in no workspace, so its documents were deleted or excluded.
  const { cwd = "" } = (yield* StartCommand.read(bundles, bundle)) ?? {}
  if (cwd === "" || cwd === ".") return []

  const example = "../".repeat(cwd.split("/").length) + dropped[0]
  return [
    `${name} no longer has the workspace's ${dropped.join(", ")}, which the previous version had. ` +
    `If the server reads such a file, list it in function.json, as in "files": ["${example}"]`
  ]
})
