/** Packs a static site. Its `_redirects` and `_headers` files are checked, and stored as settings instead of as pages. */
import * as Path from "node:path"
import * as TextFile from "../../library/os/TextFile.ts"
import * as SiteIndex from "../functions/SiteIndex.ts"
import * as SitePattern from "../functions/SitePattern.ts"
import * as SiteRedirects from "../functions/SiteRedirects.ts"
import * as AssetPack from "./AssetPack.ts"
import { displayPath, fileError, listPaths } from "./Diagnostic.ts"
import * as PackedFile from "./PackedFile.ts"

const maxRulesBytes = 8 * 1024 * 1024
const maxWarnings = 10
/** Browsers give up after this many redirects. */
const maxHops = 20

/** Follows the redirects that start at a rule, and returns the paths that were visited if they never end. */
const findLoop = (site: SiteIndex.Site, { pattern }: SiteRedirects.Redirect): ReadonlyArray<string> | undefined => {
  const paths = [pattern.text.replace(/\*|(?<=\/):[a-z]\w*/gi, "example")]
  for (let path = paths[0]; path !== undefined; path = paths.at(-1)) {
    if (paths.length > maxHops || paths.indexOf(path) < paths.length - 1) return paths
    const [url, hasSlash] = [SiteIndex.encodePath(path), path.endsWith("/")]
    const found = SiteIndex.resolve(site, { path, url, hasSlash, acceptsHtml: true, spa: false })
    const next = found._tag === "AddSlash" ? `${path}/` : found._tag === "Redirect" ? found.target : ""
    const decoded = next.startsWith("/") ? SiteIndex.pathOf(next.replace(/#.*/, "")) : undefined
    if (decoded === undefined) return undefined
    paths.push(decoded)
  }
  return undefined
}

/** Rejects redirect loops, and returns the rules that never apply, because their target is missing or a file shadows them. */
const checkRedirects = (site: SiteIndex.Site, file: string): ReadonlyArray<SitePattern.Problem> =>
  (site.settings?.redirects.rules ?? []).flatMap((rule) => {
    const { isForced, line, pattern, status, target } = rule
    const loop = SiteRedirects.isRedirect(status) ? findLoop(site, rule) : undefined
    if (loop !== undefined) {
      const shown = [...loop.slice(0, 4), ...(loop.length > 4 ? ["..."] : [])].join(" -> ")
      throw fileError(file, `has a redirect loop that starts on line ${line}: ${shown}. Change or remove the rule`)
    }
    const found = SiteIndex.find(site.files, SiteIndex.pathOf(target))
    const shadow = isForced || pattern.names.length > 0 ? undefined : SiteIndex.find(site.files, pattern.text)
    if (shadow !== undefined && shadow !== found) {
      return [{ line, message: `${shadow} takes precedence. Delete the file, or end the rule with ${status}!` }]
    }
    const isFixed = !SiteRedirects.isRedirect(status) && !pattern.names.some((name) => target.includes(`:${name}`))
    return isFixed && found === undefined ? [{ line, message: `${target} does not exist` }] : []
  })

/** Returns a test for the files that the ignored lines of `_redirects` were meant to hide, under any of their URLs. */
const isProtectedBy = (text: string, problems: ReadonlyArray<SitePattern.Problem>) => {
  const ignored = new Set(problems.map(({ line }) => line))
  const table = new SitePattern.Table()
  for (const [line, each] of SitePattern.linesOf(text)) {
    const pattern = ignored.has(line) ? SiteRedirects.protectedBy(each) : undefined
    if (pattern !== undefined) table.add({ line, pattern })
  }
  return ({ path }: AssetPack.Input): boolean => {
    const url = `/${path}`.normalize()
    return [url, url.replace(/(?:(?<=\/)index)?\.html$/, "")].some((each) => table.match(each).length > 0)
  }
}

const describe = (file: string, problems: ReadonlyArray<SitePattern.Problem>): ReadonlyArray<string> => [
  ...problems.slice(0, maxWarnings).map(({ line, message }) => `${displayPath(file)}:${line} is ignored: ${message}`),
  ...(problems.length > maxWarnings
    ? [`${displayPath(file)} has ${problems.length - maxWarnings} more ignored lines`]
    : [])
]

/** Packs the files of the directory `output`. Also returns warnings, as complete sentences. */
export const pack = (
  output: string,
  inputs: ReadonlyArray<AssetPack.Input>
): { readonly assets: AssetPack.AssetPack; readonly notices: ReadonlyArray<string> } => {
  const notices: Array<string> = []
  const [redirectsFile, headersFile] = [Path.join(output, "_redirects"), Path.join(output, "_headers")]
  const read = (path: string): string => {
    const input = inputs.find((each) => each.path === Path.basename(path))
    if (input === undefined) return ""
    const file = PackedFile.make(input)
    const isTooLarge = file.size > maxRulesBytes
    const text = isTooLarge ? undefined : PackedFile.open(file, (read) => TextFile.decode(read(0, file.size)))
    if (text !== undefined && !text.includes("\0")) return text
    notices.push(`${displayPath(path)} is ignored: ${isTooLarge ? "it is larger than 8 MiB" : "save it as UTF-8 text"}`)
    return ""
  }
  const texts: SiteIndex.SettingsFile = { redirects: read(redirectsFile), headers: read(headersFile) }
  const pages = inputs.filter(({ path }) => path !== "_redirects" && path !== "_headers")
  const settings = SiteIndex.parseSettings(texts)
  const files = new Set(pages.map(({ path }) => `/${path}`.normalize()))
  const problems = [...settings.problems.redirects, ...checkRedirects({ files, settings }, redirectsFile)]
  notices.push(...describe(redirectsFile, problems), ...describe(headersFile, settings.problems.headers))
  const isProtected = isProtectedBy(texts.redirects, problems)
  const { withheld = [], published = [] } = Object.groupBy(
    pages,
    (page) => isProtected(page) ? "withheld" : "published"
  )
  if (withheld.length > 0) {
    notices.push(
      `these files were not published, because an ignored rule in ${displayPath(redirectsFile)} protects them: ` +
        `${listPaths(withheld.map(({ path }) => Path.join(output, path)))}. To make them public, remove the rule`
    )
  }
  const assets = AssetPack.pack({
    source: output,
    entry: published.some(({ path }) => path === "index.html") ? "index.html" : SiteIndex.settingsFile,
    files: [...published, {
      path: SiteIndex.settingsFile,
      bytes: Buffer.from(JSON.stringify(texts)),
      executable: false
    }]
  })
  const hasRules = settings.redirects.rules.length + settings.headers.rules.length > 0
  const listing = assets.listing.filter(({ path }) => path !== SiteIndex.settingsFile)
  const bytes = listing.reduce((sum, file) => sum + file.bytes, 0)
  return {
    assets: {
      ...assets,
      listing,
      files: listing.length,
      bytes,
      ...(hasRules && { optionalFeature: "applying _redirects and _headers" })
    },
    notices
  }
}
