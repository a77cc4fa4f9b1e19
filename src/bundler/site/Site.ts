/** Packs a static site. Its `_redirects` and `_headers` files are checked, and stored as settings instead of as pages. */
import * as Result from "effect/Result"
import * as Path from "node:path"
import * as SiteHeaders from "../../contract/SiteHeaders.ts"
import * as SiteIndex from "../../contract/SiteIndex.ts"
import * as SitePattern from "../../contract/SitePattern.ts"
import * as SiteRedirects from "../../contract/SiteRedirects.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as AssetPack from "../AssetPack.ts"
import { displayPath, fileError, listPaths } from "../Diagnostic.ts"
import * as PackedFile from "../PackedFile.ts"
import * as Routing from "../Routing.ts"
import * as ForcedRules from "./ForcedRules.ts"
import type { PublicTree } from "./PublicTree.ts"
import * as RedirectAliases from "./RedirectAliases.ts"

const maxRulesBytes = 8 * 1024 * 1024
const maxWarnings = 10

/** Follows the redirects that start at a rule, and returns the paths that were visited if they never end. */
const findLoop = (
  site: SiteIndex.Site,
  { pattern }: SiteRedirects.Redirect,
  isRouted: (path: string) => boolean
): ReadonlyArray<string> | undefined => {
  const paths = [pattern.text.replace(/\*|(?<=\/):[a-z]\w*/gi, "example")]
  for (let path = paths[0]; path !== undefined; path = paths.at(-1)) {
    if (paths.length > RedirectAliases.maxHops || paths.indexOf(path) < paths.length - 1) return paths
    const url = SiteIndex.encodePath(path)
    const hasSlash = path.endsWith("/")
    if (isRouted(url) && site.settings?.redirects.match(path).some(([rule]) => rule.isForced) !== true) return undefined
    const found = SiteIndex.resolve(site, { path, url, hasSlash, acceptsHtml: true, spa: false })
    const next = found._tag === "AddSlash" ? `${path}/` : found._tag === "Redirect" ? found.target : ""
    const decoded = next.startsWith("/") ? SiteIndex.pathOf(next.replace(/#.*/, "")) : undefined
    if (decoded === undefined) return undefined
    paths.push(decoded)
  }
  return undefined
}

const describeLoop = (loop: ReadonlyArray<string>): string =>
  [...loop.slice(0, 4), ...(loop.length > 4 ? ["..."] : [])].join(" -> ")

/** Finds what was meant as a placeholder, but only matches its own text. */
const findLiteral = ({ pattern: { names, text }, target }: SiteRedirects.Redirect): string | undefined =>
  // In `/wiki/Help:Contents /docs/Help:Contents`, both colons are text. `chooseSyntax` reports `/:name.html`.
  [...text.replace(/\/:\w+(?:\.\w+)+(?=\/|$)/g, "/").matchAll(/(\w*)(:[a-z]\w*)/gi)].find((
    [word, prefix, token = ""]
  ) => !names.includes(token.slice(1)) && (prefix === "" || (target.includes(token) && !target.includes(word))))?.[2]

/** Rejects redirect loops, and returns the rules that never apply, because their target is missing or a file shadows them. */
const checkRedirects = (
  site: SiteIndex.Site,
  locate: (line: number) => readonly [file: string, place: string],
  isRouted: (path: string) => boolean
): ReadonlyArray<SitePattern.Problem> =>
  (site.settings?.redirects.rules ?? []).flatMap((rule) => {
    const { isForced, line, pattern, status, target } = rule
    const literal = findLiteral(rule)
    if (literal !== undefined) {
      return [{
        line,
        message: `${literal} is not a placeholder there. Use a whole segment, as in /:name or /:name.html`
      }]
    }
    const loop = SiteRedirects.isRedirect(status) ? findLoop(site, rule, isRouted) : undefined
    if (loop !== undefined) {
      const [file, place] = locate(line)
      throw fileError(
        file,
        `has a redirect loop that starts ${place}: ${describeLoop(loop)}. Change or remove the rule`
      )
    }
    const found = SiteIndex.find(site.files, SiteIndex.pathOf(target))
    const shadow = isForced || pattern.names.length > 0 ? undefined : SiteIndex.find(site.files, pattern.text)
    if (shadow !== undefined && shadow !== found) {
      return [{ line, message: `${shadow} takes precedence. Delete the file, or end the rule with ${status}!` }]
    }
    const isFixed = !SiteRedirects.isRedirect(status) && !pattern.names.some((name) => target.includes(`:${name}`))
    return isFixed && found === undefined && !isRouted(target.replace(/\?.*/, ""))
      ? [{ line, message: `${target} does not exist` }]
      : []
  })

const coversAny = (patterns: ReadonlyArray<SitePattern.Pattern>): (path: string) => boolean => {
  const table = new SitePattern.Table()
  for (const [line, pattern] of patterns.entries()) table.add({ line, pattern })
  return (path) => SiteIndex.urlsOf(`/${path}`.normalize()).some((url) => table.match(url).length > 0)
}

/** Returns a test for the files that a rule refuses at one URL, but that are served at another. */
const isPartlyRefused = (site: SiteIndex.Site): (path: string) => boolean => {
  const refusals = site.settings?.redirects.rules.filter(({ isForced, status }) => isForced && status >= 400) ?? []
  const isCovered = coversAny(refusals.map(({ pattern }) => pattern))
  const targets = new Set(
    site.settings?.redirects.rules.map(({ target }) => SiteIndex.find(site.files, SiteIndex.pathOf(target)))
  )
  return (path) => {
    const file = `/${path}`.normalize()
    if (refusals.length === 0 || targets.has(file) || !isCovered(path)) return false
    const statuses = SiteIndex.urlsOf(file).map((path) => {
      const request = { path, url: SiteIndex.encodePath(path), hasSlash: true, acceptsHtml: true, spa: false }
      const found = SiteIndex.resolve(site, request)
      return found._tag === "File" ? found.status : 0
    })
    return statuses.includes(200) && statuses.some((status) => status >= 400)
  }
}

/** Throws if headers put a password on one of the `paths`, or without those, on anything. */
export const refusePasswords = (file: string, headers: string, paths?: ReadonlyArray<string>): void => {
  const lost = SiteHeaders.findPasswords(headers).filter((text) => {
    const pattern = SitePattern.parse(text)
    return paths === undefined || Result.isFailure(pattern) || paths.some(coversAny([pattern.success]))
  })
  if (lost.length === 0) return
  throw fileError(
    file,
    `protects ${lost.slice(0, 5).join(", ")} with Basic-Auth, which Shoal does not support. Check the password in a ` +
      `handler${paths === undefined ? "" : `, or list those files under "private" in function.json`}. ` +
      `To make them public, remove the header`
  )
}

/** Rules that cannot be read may protect files, so they fail the deploy. Only a comment may be in another encoding. */
export const decodeRules = (file: string, bytes: Uint8Array): string => {
  const text = TextFile.decodeLossy(bytes)
  if (SitePattern.linesOf(text).every(([, line]) => !line.includes("\0") && !line.includes("\ufffd"))) return text
  throw fileError(file, "is not UTF-8 text: save it as UTF-8")
}

const describe = (file: string, problems: ReadonlyArray<SitePattern.Problem>): ReadonlyArray<string> => [
  ...problems.slice(0, maxWarnings).map(({ line, message }) => `${displayPath(file)}:${line} is ignored: ${message}`),
  ...(problems.length > maxWarnings
    ? [`${displayPath(file)} has ${problems.length - maxWarnings} more ignored lines`]
    : [])
]

/** Describes the problems in a field of `function.json`, whose entries became `lines`. */
export const describeDeclared = (
  directory: string,
  field: string,
  lines: ReadonlyArray<string>,
  problems: ReadonlyArray<SitePattern.Problem>
): ReadonlyArray<string> =>
  problems.slice(0, maxWarnings).map(({ line, message }) => {
    const file = displayPath(Path.join(directory, "function.json"))
    return `"${lines[line - 1]}" under "${field}" in ${file} is ignored: ${message}`
  })

interface Content {
  readonly output: string
  /** The text of the site's own `_redirects` and `_headers`. */
  readonly own: Readonly<Record<"redirects" | "headers", string>>
  readonly paths: ReadonlyArray<string>
  /** Whether a handler answers a path. */
  readonly isRouted: (path: string) => boolean
}

/** The rules of the `function.json` in `directory`. They follow those in the site's files. */
export interface Declared {
  readonly directory: string
  readonly rules: Routing.Rules
}

/** Turns on placeholders before an extension if the rules have one. If that causes a loop, the rules stay plain
 * text. */
const chooseSyntax = (plain: SiteIndex.SettingsFile, files: SiteIndex.Files, isRouted: (path: string) => boolean) => {
  if (!/\/:[a-z]\w*\.\w/i.test(`${plain.redirects}\n${plain.headers}`)) return { texts: plain }
  const texts: SiteIndex.SettingsFile = { ...plain, extensions: true }
  const settings = SiteIndex.parseSettings(texts)
  const [loop] = settings.redirects.rules.values().filter(({ status }) => SiteRedirects.isRedirect(status))
    .map((rule) => findLoop({ files, settings }, rule, isRouted)).filter((paths) => paths !== undefined)
  if (loop === undefined) return { texts }

  const cause = `they would make a redirect loop: ${describeLoop(loop)}`
  return {
    texts: plain,
    notice: `placeholders such as /:name.html are taken for plain text, because ${cause}`
  }
}

/** Throws if a forced rule that Shoal ignores would hide one of the `paths`. */
const refuseIgnored = (
  { output, paths }: Pick<Content, "output" | "paths">,
  lines: ReadonlyArray<readonly [line: number, text: string]>,
  locate: (line: number) => readonly [file: string, place: string]
): void => {
  const rules = lines.flatMap(([line, text]) => {
    const rule = ForcedRules.fromLine(text)
    return rule === undefined ? [] : [{ ...rule, line }]
  })
  for (const [{ line }, hidden] of ForcedRules.findHidden(rules, paths)) {
    const [file, place] = locate(line)
    throw fileError(
      file,
      `has a rule ${place} that Shoal cannot apply, and that keeps these files from being served: ` +
        `${listPaths(hidden.map((path) => Path.join(output, path)))}. List them under "private" in function.json. ` +
        `To make them public, remove the rule`
    )
  }
}

/** Combines and checks a site's rules. `hidden` holds the files that must not be published. */
export const checkRules = ({ isRouted, output, own, paths }: Content, { directory, rules }: Declared) => {
  const added = { redirects: rules.redirects ?? [], headers: Routing.headerLines(rules) }
  const withStatus = (text: string): string =>
    rules.redirectStatus === undefined ? text : SiteRedirects.withDefaultStatus(text, rules.redirectStatus)
  const join = (kind: keyof typeof own): string => [own[kind], ...added[kind]].join("\n")
  const files = new Set(paths.map((path) => `/${path}`.normalize()))
  const { notice, texts } = chooseSyntax(
    { redirects: withStatus(join("redirects")), headers: join("headers") },
    files,
    isRouted
  )
  const lengthOf = (kind: keyof typeof own): number => own[kind].split(/\r\n|[\r\n]/).length
  const redirectsFile = Path.join(output, "_redirects")
  const ownRedirects = lengthOf("redirects")
  const locate = (line: number) =>
    line <= ownRedirects
      ? [redirectsFile, `on line ${line}`] as const
      : [Path.join(directory, "function.json"), `at "${added.redirects[line - ownRedirects - 1]}"`] as const
  const settings = SiteIndex.parseSettings(texts)
  const redirects = [...settings.problems.redirects, ...checkRedirects({ files, settings }, locate, isRouted)]
  const report = (kind: keyof typeof own, problems: ReadonlyArray<SitePattern.Problem>): ReadonlyArray<string> => {
    const length = lengthOf(kind)
    const declared = problems.filter(({ line }) => line > length).map((each) => ({ ...each, line: each.line - length }))
    return [
      ...describe(Path.join(output, `_${kind}`), problems.filter(({ line }) => line <= length)),
      ...describeDeclared(directory, kind, added[kind], declared)
    ]
  }
  const notices = [
    ...notice === undefined ? [] : [notice],
    ...report("redirects", redirects),
    ...report("headers", settings.problems.headers)
  ]
  const ignored = new Set(redirects.map(({ line }) => line))
  const guards = SitePattern.linesOf(texts.redirects).flatMap(([line, text]) => {
    const pattern = SiteRedirects.protectedBy(text)
    return pattern === undefined ? [] : [{ pattern, isIgnored: ignored.has(line) }]
  })
  const aliases = RedirectAliases.find({ files, isRouted, settings, texts })
  const tests = [
    (path: string) => aliases.uncovered.has(`/${path}`.normalize()),
    coversAny(guards.filter(({ isIgnored }) => isIgnored).map(({ pattern }) => pattern)),
    isPartlyRefused({ files, settings })
  ]
  const hidden = new Set(paths.filter((path) => tests.some((isProtected) => isProtected(path))))
  refuseIgnored(
    { output, paths: paths.filter((path) => !hidden.has(path)) },
    SitePattern.linesOf(texts.redirects).filter(([line]) => ignored.has(line)),
    locate
  )
  if (hidden.size > 0) {
    const where = added.redirects.length === 0 ? ` in ${displayPath(redirectsFile)}` : ""
    notices.push(
      `these files were not published, because a rule${where} protects them: ` +
        `${listPaths([...hidden].map((path) => Path.join(output, path)))}. To make them public, remove the rule`
    )
  }
  return { texts: aliases.texts, hidden, notices, guards: guards.map(({ pattern }) => pattern.text) }
}

/** Packs the files of the directory `output`. Also returns warnings, as complete sentences. */
export const pack = (
  output: string,
  inputs: ReadonlyArray<AssetPack.Input>,
  declared: Declared = { directory: output, rules: {} },
  record?: PublicTree["record"]
): {
  readonly assets: AssetPack.AssetPack
  readonly hidden: ReadonlySet<string>
  readonly notices: ReadonlyArray<string>
} => {
  const redirectsFile = Path.join(output, "_redirects")
  const headersFile = Path.join(output, "_headers")
  const read = (path: string): string => {
    const input = inputs.find((each) => each.path === Path.basename(path))
    if (input === undefined) return ""
    const file = PackedFile.make(input)
    if (file.size > maxRulesBytes) throw fileError(path, "is larger than 8 MiB: remove some of its rules")
    return PackedFile.open(file, (read) => decodeRules(path, read(0, file.size)))
  }
  const own = { redirects: read(redirectsFile), headers: read(headersFile) }
  const pages = inputs.filter(({ path }) => path !== "_redirects" && path !== "_headers")
  const content = { output, own, paths: pages.map(({ path }) => path), isRouted: () => false }
  const { guards, hidden, notices, texts } = checkRules(content, declared)
  const published = pages.filter(({ path }) => !hidden.has(path))
  const paths = published.map(({ path }) => path)
  refusePasswords(headersFile, own.headers, paths)
  refusePasswords(Path.join(declared.directory, "function.json"), Routing.headerLines(declared.rules).join("\n"), paths)
  const publication = record?.(paths, [...guards, ...SiteHeaders.findPasswords(texts.headers)])
  const assets = AssetPack.pack({
    source: output,
    entry: published.some(({ path }) => path === "index.html") ? "index.html" : SiteIndex.settingsFile,
    files: [...published, {
      path: SiteIndex.settingsFile,
      bytes: Buffer.from(JSON.stringify({ ...texts, ...publication })),
      executable: false
    }]
  })
  const listing = assets.listing.filter(({ path }) => path !== SiteIndex.settingsFile)
  const bytes = listing.reduce((sum, file) => sum + file.bytes, 0)
  return {
    assets: {
      ...assets,
      listing,
      files: listing.length,
      bytes
    },
    hidden,
    notices
  }
}
