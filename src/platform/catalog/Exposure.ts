/** Compares a new version's public files with the live version's, before anything changes. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as AssetIndex from "../../contract/AssetIndex.ts"
import * as HashedAsset from "../../contract/HashedAsset.ts"
import type * as Manifest from "../../contract/Manifest.ts"
import * as WorkerdLink from "../../contract/protocol/WorkerdLink.ts"
import * as Publication from "../../contract/Publication.ts"
import * as SiteIndex from "../../contract/SiteIndex.ts"
import { abridge } from "../../os/text/Phrase.ts"
import type { Bundles } from "./Bundles.ts"
import { Invalid } from "./CatalogRpc.ts"
import * as CatalogState from "./CatalogState.ts"
import { type Dependencies, expand, readText } from "./ExtractedAssets.ts"

type Version = Pick<Manifest.Manifest, "bundle" | "name" | "options">

const decode = Schema.decodeUnknownOption(Schema.fromJsonString(Publication.Publication))

/** Lists a version's public files. A stored version may lack the record. */
const read = Effect.fnUntraced(function*(bundles: Bundles, { bundle, options = {} }: Version) {
  if ((options.static ?? options.runtime) === undefined) return { paths: [] }
  yield* bundles.ensure(bundle)
  const stored = yield* bundles.index(bundle)
  if (stored === undefined) return { paths: [] }
  const index = yield* Effect.fromResult(yield* expand(bundles, stored))
  const marker = `${Publication.directory}/`
  const copy = index.files.find(({ path }) => path.includes(marker))?.path
  const home = copy?.slice(0, copy.indexOf(marker))
  const { static: site, workerd } = options
  const staticDirectory = workerd === undefined ? options.staticDirectory : WorkerdLink.siteDirectory
  const prefix = site !== undefined ? "" : home !== undefined ? home + marker : staticDirectory && `${staticDirectory}/`
  if (prefix === undefined) return { paths: [] }
  const paths = index.files.flatMap(({ path }) => path.startsWith(prefix) ? [path.slice(prefix.length)] : [])
    .filter((path) => workerd !== undefined || SiteIndex.isPublic(`/${path}`))
  const isRecord = (path: string): boolean =>
    site === undefined ? `/${path}`.endsWith(`/${Publication.fileName}`) : path === SiteIndex.settingsFile
  const file = index.files.find((each) => isRecord(each.path) && AssetIndex.sizeOf(each) <= AssetIndex.maxListBytes)
  return { paths, record: file && Option.getOrUndefined(decode(yield* readText(bundles, index, file))) }
})

export interface Comparison {
  /** The lines to show before the switch. */
  readonly changes: ReadonlyArray<string>
  readonly warnings: ReadonlyArray<string>
  /** Why the deploy needs the user's decision. */
  readonly question?: string
}

const same: Comparison = { changes: [], warnings: [] }

const list = (paths: ReadonlyArray<string>): string => abridge(paths, Publication.maxListed)

const isUnhashed = (path: string): boolean => HashedAsset.classify(`/${path}`) === undefined

const ask = (problem: string, paths: ReadonlyArray<string>, { base = "" }: Publication.Publication): Comparison => {
  const names = paths.slice(0, Publication.maxListed).map((path) => base + path)
  const rules = names.map(Publication.ruleFor)
  const question = [
    `${problem}: ${list(paths)}. Nothing was changed. Add one of these to function.json:`,
    `  "private": ${JSON.stringify(rules)}  to withhold them`,
    `  "public": ${JSON.stringify([`${base}**`, ...names])}  to serve them; if that list exists, add only their paths`
  ].join("\n")
  return { ...same, question }
}

const compare = Effect.fnUntraced(function*(bundles: Bundles, { live, next }: Record<"live" | "next", Version>) {
  const after = yield* read(bundles, next)
  const reading = read(bundles, live)
  // A version that publishes nothing cannot leak anything, so it needs no warning about a failed comparison.
  const before = yield* after.paths.length === 0 ? Effect.orElseSucceed(reading, () => after) : reading
  const served = new Set(before.paths)
  const added = after.paths.filter((path) => !served.has(path))
  const removed = [...served.difference(new Set(after.paths))]

  // Without a record for the same directory, a withheld file cannot be told from a new one.
  const isKnown = before.record !== undefined && before.record.root === after.record?.root
  const exposed = added.filter(isKnown ? Publication.withholds(before.record ?? { withheld: [] }) : isUnhashed)

  // workerd applies fewer rules than the other runtimes, and changing the runtime is no decision to publish anything.
  const leaked = exposed.filter((path) => !Publication.toolFile.test(path))
  if (isKnown && live.options?.workerd === undefined && after.record?.isListed === false && leaked.length > 0) {
    return ask(`on workerd, ${next.name} would publish files that its live version withholds`, leaked, after.record)
  }

  const warnings = exposed.length === 0 ? [] : [
    `${next.name} now publishes files that the previous version ${isKnown ? "withheld" : "did not"}: ` +
    `${list(exposed)}. ` +
    `If that was a mistake, run \`shoal rollback ${next.name}\` and list them under "private" in function.json`
  ]
  const others = { "new public files": [...new Set(added).difference(new Set(exposed))], "no longer public": removed }
  const changes = Object.entries(others).flatMap(([label, paths]) =>
    paths.some(isUnhashed) ? `${label}: ${list(paths.filter(isUnhashed))}` : []
  )
  const comparison: Comparison = { warnings, changes: [...changes, ...warnings.map((text) => `warning: ${text}`)] }
  return comparison
})

/** Fails only if the user has to decide. A deploy must be able to replace a version whose files are lost. */
export const check = (
  { bundles, recordStore }: Pick<Dependencies, "bundles" | "recordStore">,
  next: Version
): Effect.Effect<Comparison, Invalid> => {
  const live = CatalogState.liveManifest(recordStore.state, next.name)
  if (live === undefined || live.bundle === next.bundle) return Effect.succeed(same)

  return Effect.matchEffect(compare(bundles, { live, next }), {
    onSuccess: (found) =>
      found.question === undefined ? Effect.succeed(found) : Effect.fail(new Invalid({ detail: found.question })),
    onFailure: (error) => {
      const cause = typeof error === "string" ? error : error.message
      const warning = `cannot compare the public files of ${next.name} with the previous version's: ${cause}. ` +
        "Check them with `shoal deploy --dry-run`"
      return Effect.succeed({ ...same, warnings: [warning] })
    }
  })
}
