/** Resolves URLs to the files of a static site. PURE.
 *
 * A URL is only ever used as a key into the site's file list, so no URL can reach a file outside the site. */
import * as SiteHeaders from "./SiteHeaders.ts"
import * as SitePattern from "./SitePattern.ts"
import * as SiteRedirects from "./SiteRedirects.ts"

/** A private file in the site's root that contains a `SettingsFile`. It is the entry point of a site that has no
 * `index.html`. */
export const settingsFile = ".shoal-site.json"

/** The text of the site's `_redirects` and `_headers` files. */
export interface SettingsFile {
  readonly redirects: string
  readonly headers: string
  /** Whether `:name.html` has a placeholder. Otherwise, it is plain text. */
  readonly extensions?: boolean
}

export interface Settings {
  readonly redirects: SiteRedirects.Redirects
  readonly headers: SiteHeaders.Headers
  readonly problems: Readonly<Record<"redirects" | "headers", ReadonlyArray<SitePattern.Problem>>>
}

export const parseSettings = ({ extensions = false, headers, redirects }: SettingsFile): Settings => {
  const first = SiteRedirects.parse(redirects, extensions)
  const second = SiteHeaders.parse(headers, extensions)
  const problems = { redirects: first.problems, headers: second.problems }
  return { redirects: first.redirects, headers: second.headers, problems }
}

/** Paths are relative to the site's root and start with a slash. */
export type Files = Pick<ReadonlySet<string>, "has">

export interface Site {
  readonly files: Files
  /** See `Bundles.withdrawsEarlierFiles` for a site without them. */
  readonly settings: Settings | undefined
}

export type Resolution =
  | { readonly _tag: "File"; readonly path: string; readonly status: number }
  /** `target` is a URL, or a path relative to the site's root. */
  | { readonly _tag: "Redirect"; readonly target: string; readonly status: number }
  /** A directory was requested without its trailing slash. */
  | { readonly _tag: "AddSlash" }
  | { readonly _tag: "NotFound" }

/** Whether a file may be served. Dotfiles are private, except for the top-level `.well-known` directory. */
export const isPublic = (path: string): boolean => !path.replace(/^\/\.well-known(?=\/)/, "").includes("/.")

/** Decodes a URL's path, or returns undefined if it is malformed or private. */
export const pathOf = (url: string): string | undefined => {
  const path = SitePattern.decodePath(url.split("?", 1)[0] ?? "")
  return path !== undefined && isPublic(path) ? path : undefined
}

export interface Request {
  readonly path: string | undefined
  /** The URL that `path` was decoded from. */
  readonly url: string
  /** Whether the client's URL ends with a slash. At the root of a mounted site, `path` is `/` either way. */
  readonly hasSlash: boolean
  readonly acceptsHtml: boolean
  readonly spa: boolean
}

/** Returns the file that a path names, with or without its `.html` or `index.html`. */
export const find = (files: Files, path: string | undefined): string | undefined => {
  if (path === undefined || files.has(path)) return path
  return [`${path}.html`, `${path.replace(/\/$/, "")}/index.html`].find((each) => files.has(each))
}

/** Lists the paths at which a file's content is served. A rule for any of them covers the file. */
export const urlsOf = (file: string): ReadonlyArray<string> => {
  const original = file.replace(/(?<=\w)\.(?:gz|br|zst)$/, "")
  const page = original.replace(/\.html$/, "")
  const directory = original.replace(/\/index\.html$/, "")
  const shorter = directory === original ? [] : [directory || "/", `${directory}/`]
  return [...new Set([file, original, page, ...shorter])]
}

export const encodePath = (path: string): string => path.toWellFormed().replace(/[^/]+/g, encodeURIComponent)

const applyRules = ({ files, settings }: Site, path: string, url: string): Resolution | undefined => {
  const exists = find(files, path) !== undefined
  for (const [rule, captures] of settings?.redirects.match(path) ?? []) {
    if (exists && !rule.isForced) continue
    const { pattern, status } = rule
    const target = SiteRedirects.targetOf(rule, captures, url.split("?", 1)[0] ?? "")
    if (SiteRedirects.isRedirect(status)) {
      // A rule that only adds or removes a trailing slash also matches its own target.
      const isDone = pathOf(target) === path && pattern.text.endsWith("/") !== path.endsWith("/") &&
        !pattern.text.endsWith("*")
      if (!isDone) return { _tag: "Redirect", target, status }
    } else {
      const found = find(files, pathOf(target))
      if (found !== undefined) return { _tag: "File", path: found, status }
    }
  }
  return undefined
}

/** Finds the `404.html` that is closest to a path. */
const notFound = ({ files, settings }: Site, path = "/"): Resolution => {
  // Deeper directories are skipped, so that a long URL is not looked up thousands of times.
  const segments = settings === undefined ? [""] : path.slice(0, path.lastIndexOf("/")).split("/", 16)
  const page = segments.map((_, at) => `${segments.slice(0, at + 1).join("/")}/404.html`)
    .findLast((each) => files.has(each))
  return page === undefined ? { _tag: "NotFound" } : { _tag: "File", path: page, status: 404 }
}

export const resolve = (site: Site, { acceptsHtml, hasSlash, path, spa, url }: Request): Resolution => {
  if (path === undefined) return notFound(site)
  const found = find(site.files, path)
  const ruled = applyRules(site, path, url)
  if (ruled !== undefined) return ruled
  if (found !== undefined) {
    const isDirectory = found !== path && found !== `${path}.html`
    return isDirectory && !hasSlash ? { _tag: "AddSlash" } : { _tag: "File", path: found, status: 200 }
  }
  // A redirect keeps the page's relative links working. It could loop if a rule applied to its target.
  const page = path.slice(0, -1)
  if (path.endsWith("/") && site.files.has(`${page}.html`) && applyRules(site, page, encodePath(page)) === undefined) {
    return { _tag: "Redirect", target: encodePath(page), status: 301 }
  }
  // Only pages fall back to index.html. For a missing script or image, the browser needs a 404 rather than HTML.
  const isPage = (acceptsHtml || !path.includes(".", path.lastIndexOf("/"))) && !path.startsWith("/.well-known/")
  return spa && isPage && site.files.has("/index.html")
    ? { _tag: "File", path: "/index.html", status: 200 }
    : notFound(site, path)
}
