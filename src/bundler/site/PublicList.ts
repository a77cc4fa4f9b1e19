/** Suggests a value for `public` in `function.json`. It leaves out whatever is in doubt. */
import * as Publication from "../../contract/Publication.ts"
import * as SiteLinks from "./SiteLinks.ts"

export interface Content {
  /** The files that may be public. */
  readonly paths: ReadonlyArray<string>
  /** The files that no entry may match. */
  readonly barred: ReadonlySet<string>
  readonly links: SiteLinks.Links
  /** The prefix of each path in `function.json`. */
  readonly base: string
}

export interface PublicList {
  readonly entries: ReadonlyArray<string>
  /** The outermost paths that the entries do not cover. */
  readonly omitted: ReadonlyArray<string>
}

/** A directory that has such a file is more than a site's assets. */
const foreign = /\.(?:py|rb|go|sql|db3?|s3db|sqlite3?|csv|ini|cfg|conf|log|bak)$/i
const special = /[*?[\]{}()!+@\\]/

const directoryOf = (path: string): string => path.replace(/[^/]*$/, "")
const extensionOf = (path: string): string => /(?<=[^/])\.\w+$/.exec(path)?.[0] ?? ""
const kindOf = (path: string): string => `${directoryOf(path)}*${extensionOf(path)}`

export const suggest = ({ barred, base, links, paths }: Content): PublicList => {
  const isWanted = (path: string): boolean => !barred.has(path) && (SiteLinks.isWebAsset(path) || links.named.has(path))
  const { others = [], wanted = [] } = Object.groupBy(paths, (path) => isWanted(path) ? "wanted" : "others")

  // A directory of assets is listed whole, because its scripts and data may be loaded by computed names.
  const mixed = new Set([...barred, ...others.filter((path) => foreign.test(path))].flatMap(Publication.ancestorsOf))
  const assets = wanted.filter((path) => SiteLinks.isWebAsset(path) || links.executed.has(path))
  const whole = new Set([...assets.flatMap(Publication.ancestorsOf), ...links.directories]).difference(mixed)
  const mixedKinds = new Set([...barred, ...others].map(kindOf))
  const entryOf = (path: string): string | undefined => {
    const top = Publication.ancestorsOf(path).slice(0, -1).find((each) => whole.has(each))
    if (top !== undefined) return special.test(base + top) ? path : `${top}/**`
    if (!isWanted(path)) return undefined
    const isKind = SiteLinks.isWebAsset(extensionOf(path)) && !mixedKinds.has(kindOf(path))
    return isKind && !special.test(base + directoryOf(path)) ? kindOf(path) : path
  }

  const listed = new Map(paths.map((path) => [path, entryOf(path)]))
  const covered = new Set(paths.filter((path) => listed.get(path) !== undefined).flatMap(Publication.ancestorsOf))
  const omitted = paths.flatMap((path) => Publication.ancestorsOf(path).find((each) => !covered.has(each)) ?? [])
  const entries = [...new Set(listed.values())]
    .flatMap((entry) => entry === undefined || /^_(?:headers|redirects)$/.test(entry) ? [] : base + entry)
  return { entries: entries.sort(), omitted: [...new Set(omitted)] }
}
