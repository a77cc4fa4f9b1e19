/** Names the files that a new version publishes although the live version withheld them. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { abridge } from "../../os/Phrase.ts"
import * as AssetIndex from "../functions/AssetIndex.ts"
import * as HashedAsset from "../functions/HashedAsset.ts"
import type * as Manifest from "../functions/Manifest.ts"
import * as Publication from "../functions/Publication.ts"
import * as SiteIndex from "../functions/SiteIndex.ts"
import type { Bundles } from "./Bundles.ts"
import * as CatalogState from "./CatalogState.ts"
import { type Dependencies, expand, readText } from "./ExtractedAssets.ts"

type Version = Pick<Manifest.Manifest, "bundle" | "name" | "options">

const decode = Schema.decodeUnknownOption(Schema.fromJsonString(Publication.Publication))

/** Lists a version's public files. The record is absent if the version was packed before 0.8.0. */
const read = Effect.fnUntraced(function*(bundles: Bundles, { bundle, options = {} }: Version) {
  if ((options.static ?? options.runtime) === undefined) return { paths: [] }
  yield* bundles.ensure(bundle)
  const stored = yield* bundles.index(bundle)
  if (stored === undefined) return { paths: [] }
  const index = yield* Effect.fromResult(yield* expand(bundles, stored))
  const marker = `${Publication.directory}/`
  const copy = index.files.find(({ path }) => path.includes(marker))?.path
  const home = copy?.slice(0, copy.indexOf(marker))
  const { static: site, staticDirectory } = options
  const prefix = site !== undefined ? "" : home !== undefined ? home + marker : staticDirectory && `${staticDirectory}/`
  if (prefix === undefined) return { paths: [] }
  const paths = index.files.flatMap(({ path }) => path.startsWith(prefix) ? [path.slice(prefix.length)] : [])
    .filter((path) => SiteIndex.isPublic(`/${path}`))
  const isRecord = (path: string): boolean =>
    site === undefined ? `/${path}`.endsWith(`/${Publication.fileName}`) : path === SiteIndex.settingsFile
  const file = index.files.find((each) => isRecord(each.path) && AssetIndex.sizeOf(each) <= AssetIndex.maxListBytes)
  return { paths, record: file && Option.getOrUndefined(decode(yield* readText(bundles, index, file))) }
})

const compare = Effect.fnUntraced(function*(bundles: Bundles, { live, next }: Record<"live" | "next", Version>) {
  const after = yield* read(bundles, next)
  if (after.paths.length === 0) return []
  const before = yield* read(bundles, live)
  const served = new Set(before.paths)
  const withheld = new Set(before.record?.withheld)
  // Without a record for the same directory, a withheld file cannot be told from a new one.
  const isKnown = before.record !== undefined && before.record.root === after.record?.root
  const exposed = after.paths.filter((path) =>
    !served.has(path) &&
    (isKnown
      ? Publication.ancestorsOf(path).some((each) => withheld.has(each))
      : HashedAsset.classify(`/${path}`) === undefined)
  )
  return exposed.length === 0 ? [] : [
    `${next.name} now publishes files that the previous version ${isKnown ? "withheld" : "did not"}: ` +
    `${abridge(exposed, Publication.maxListed)}. ` +
    `If that was a mistake, run \`shoal rollback ${next.name}\` and list them under "private" in function.json`
  ]
})

/** Returns warnings. It never fails, because a deploy must be able to replace a version whose files are lost. */
export const check = (
  { bundles, recordStore }: Pick<Dependencies, "bundles" | "recordStore">,
  next: Version
): Effect.Effect<ReadonlyArray<string>> => {
  const live = CatalogState.liveManifest(recordStore.state, next.name)
  return live === undefined || live.bundle === next.bundle ? Effect.succeed([]) : Effect.catch(
    compare(bundles, { live, next }),
    (error) =>
      Effect.succeed([
        `cannot compare the public files of ${next.name} with the previous version's: ${
          typeof error === "string" ? error : error.message
        }. ` +
        "Check them with `shoal deploy --dry-run`"
      ])
  )
}
