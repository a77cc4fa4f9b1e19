/** Extends a forced redirect or rewrite to every URL of the file that it hides, so that `/staff /login 302!` also covers
 * `/staff.html`. A rule that leads back to its file only picks the canonical URL, and is left alone. PURE. */
import * as SiteIndex from "../../contract/SiteIndex.ts"
import * as SiteRedirects from "../../contract/SiteRedirects.ts"

export interface Aliases {
  /** The site's rules, with a line for each further URL. */
  readonly texts: SiteIndex.SettingsFile
  /** The files that no line can cover safely, so that they must not be published. */
  readonly uncovered: ReadonlySet<string>
}

export interface Site extends SiteIndex.Site {
  readonly files: ReadonlySet<string>
  readonly texts: SiteIndex.SettingsFile
  /** Whether a handler answers a URL. */
  readonly isRouted: (url: string) => boolean
}

interface Diversion {
  readonly file: string
  readonly target: string
  readonly lines: ReadonlyArray<string>
}

/** Browsers give up after this many redirects. */
export const maxHops = 20

const visit = (site: SiteIndex.Site, path: string): SiteIndex.Resolution =>
  SiteIndex.resolve(site, { path, url: SiteIndex.encodePath(path), hasSlash: true, acceptsHtml: true, spa: false })

/** Returns the last response, which is a redirect only in a loop. A URL with a host may be the site's own. */
const follow = (site: SiteIndex.Site, target: string, hops = 0): SiteIndex.Resolution => {
  const path = SiteIndex.pathOf(target.replace(/^https?:\/\/[^/?#]*\/?/i, "/").replace(/#.*/, ""))
  const found: SiteIndex.Resolution = path === undefined ? { _tag: "NotFound" } : visit(site, path)
  return found._tag === "Redirect" && hops < maxHops ? follow(site, found.target, hops + 1) : found
}

/** Finds a forced rewrite that answers one of a file's URLs with another file or a handler. */
const findRewrite = ({ files, isRouted, settings }: Site, urls: ReadonlyArray<string>) =>
  urls.flatMap((url) => {
    const targets = (settings?.redirects.match(url) ?? []).filter(([rule]) => rule.isForced && rule.status === 200)
      .map(([rule, captures]) => SiteRedirects.targetOf(rule, captures, SiteIndex.encodePath(url)))
    const fileAt = (target: string): string | undefined => SiteIndex.find(files, SiteIndex.pathOf(target))
    const target = targets.find((each) => fileAt(each) !== undefined || isRouted(each.replace(/\?.*/, "")))
    return target === undefined || urls.includes(fileAt(target) ?? "") ? [] : [{ status: 200, target }]
  }).at(0)

/** Finds a rule that leads away from a file which another URL still serves. */
const divert = (site: Site, file: string): ReadonlyArray<Diversion> => {
  const urls = SiteIndex.urlsOf(file)
  const leadsAway = (target: string): boolean => {
    const end = follow(site, target)
    return end._tag !== "File" || !urls.includes(end.path)
  }
  const serves = (url: string): boolean => {
    const found = visit(site, url)
    return found._tag === "File" && found.path === file && found.status === 200
  }

  const redirect = urls.map((url) => visit(site, url)).filter((found) => found._tag === "Redirect")
    .find(({ target }) => leadsAway(target)) ?? findRewrite(site, urls)
  if (redirect === undefined) return []

  const { status, target } = redirect
  const open = urls.filter(serves).map(SiteIndex.encodePath).filter((url) => !site.isRouted(url))
  return open.length === 0 ? [] : [{ file, target, lines: open.map((url) => `${url} ${target} ${status}!`) }]
}

/** The new lines come first, because the router stops at an earlier rule that is not forced. */
const extend = (texts: SiteIndex.SettingsFile, diversions: ReadonlyArray<Diversion>): SiteIndex.SettingsFile => ({
  ...texts,
  redirects: [...diversions.flatMap(({ lines }) => lines), texts.redirects].join("\n")
})

export const find = (site: Site): Aliases => {
  const { files, settings, texts } = site
  const hasForced = settings?.redirects.rules.some(({ isForced, status }) => isForced && status < 400)
  const diversions = hasForced === true ? [...files].flatMap((file) => divert(site, file)) : []
  if (diversions.length === 0) return { texts, uncovered: new Set() }

  // A new line must not close a loop, and some characters in a file's name would make it a pattern.
  const extended = { files, settings: SiteIndex.parseSettings(extend(texts, diversions)) }
  const isUnsafe = ({ file, target }: Diversion): boolean =>
    /\*|\/:/.test(file) || (target.startsWith("/") && follow(extended, target)._tag === "Redirect")
  const uncovered = new Set(diversions.filter(isUnsafe).map(({ file }) => file))
  return { texts: extend(texts, diversions.filter(({ file }) => !uncovered.has(file))), uncovered }
}
