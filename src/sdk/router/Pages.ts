/** Applies a project's redirects, headers and static files around its routes.
 *
 * The order is: forced rules, routes that override files, files by their exact path, routes without a wildcard, files
 * by a shorter path, other routes, other rules, and the single-page fallback or the 404 page.
 * A forced rule applies early only if no other rule before it matches. */
import * as SiteHeaders from "../../contract/SiteHeaders.ts"
import * as SiteIndex from "../../contract/SiteIndex.ts"
import * as SitePattern from "../../contract/SitePattern.ts"
import * as SiteRedirects from "../../contract/SiteRedirects.ts"
import * as Adapter from "./Adapter.ts"
import * as PublicFiles from "./PublicFiles.ts"

export interface Options extends PublicFiles.PublicFiles, SiteIndex.SettingsFile {
  /** Rules for every response, in the format of `_headers`. Those in `headers` are only for files. */
  readonly sharedHeaders: string
  readonly spa: boolean
}

interface Found {
  readonly path?: string | undefined
  readonly overridesFiles?: boolean
  readonly leavesPreflight?: boolean
  readonly run: () => Promise<unknown>
}

export interface Visit {
  readonly request: Request
  readonly url: URL
  /** The function's path prefix. */
  readonly base: string
  /** Finds the route for a path and query. */
  readonly find: (target: string) => Found | undefined
  /** Whether a handler passed the client's URL on to the files, perhaps after checking its path. */
  readonly isForwarded?: boolean
}

/** Resolves to undefined if nothing matches. */
export type Pages = (visit: Visit) => Promise<unknown>

/** Adds the headers of the rules. Unless `overrides` is set, the response's own headers take precedence. */
const withHeaders = (response: unknown, rules: SiteHeaders.Headers, path: string, overrides: boolean): unknown => {
  if (!(response instanceof Response) || rules.match(path).length === 0) return response
  const copy = Adapter.editable(response)
  const own = overrides ? [...copy.headers].flat() : []
  const fields = SiteHeaders.apply(rules, { path, isFile: response.ok || response.status === 304 }, own)
  const kept = new Set(overrides ? [] : copy.headers.keys())
  for (let at = 0; at < own.length; at += 2) copy.headers.delete(own[at] ?? "")
  for (let at = 0; at < fields.length; at += 2) {
    if (!kept.has(fields[at]?.toLowerCase() ?? "")) copy.headers.append(fields[at] ?? "", fields[at + 1] ?? "")
  }
  return copy
}

const allowOrigin = "access-control-allow-origin"

/** Browsers accept only one origin, so a list becomes the request's origin if that is on it. */
const chooseOrigin = (response: unknown, { headers: sent }: Request): unknown => {
  const allowed = response instanceof Response ? response.headers.get(allowOrigin)?.split(/\s*,\s*/) ?? [] : []
  if (!(response instanceof Response) || allowed.length < 2) return response
  const copy = Adapter.editable(response)
  const origin = allowed.find((each) => each === "*" || each === sent.get("origin"))
  if (origin === undefined) copy.headers.delete(allowOrigin)
  else copy.headers.set(allowOrigin, origin)
  copy.headers.append("vary", "origin")
  return copy
}

/** Whether a path escapes a character that needs no escape, such as a letter or a slash. */
const hasNeedlessEscape = (pathname: string): boolean =>
  pathname.matchAll(/%[0-7][\da-f]/gi).some(([escape]) => /[\w./-]/.test(decodeURIComponent(escape)))

export const make = (options: Options): Pages => {
  const files = new Set(Object.keys(options.types))
  const settings = SiteIndex.parseSettings(options)
  const shared = SiteHeaders.parse(options.sharedHeaders).headers
  const site = { files, settings: SiteIndex.parseSettings({ redirects: "", headers: "" }) }
  return async ({ base, find, isForwarded = false, request, url }) => {
    const path = SitePattern.decodePath(url.pathname)
    if (path === undefined) return undefined
    const isRead = request.method === "GET" || request.method === "HEAD"
    const send = async (file: string, status = 200): Promise<unknown> => {
      const response = await PublicFiles.send(options, request, file, status)
      return withHeaders(withHeaders(response, settings.headers, path, true), shared, path, true)
    }
    const finish = async (response: unknown): Promise<unknown> =>
      chooseOrigin(withHeaders(await response, shared, path, false), request)
    const redirect = (target: string, status: number): Promise<unknown> => {
      const location = SiteRedirects.withQuery(target.startsWith("/") ? base + target : target, url.search)
      return finish(new Response(null, { status, headers: { location } }))
    }
    /** Finds a URL of a file at which a route overrides it. */
    const guardOf = (file: string | undefined): string | undefined =>
      file && SiteIndex.urlsOf(file).map(SiteIndex.encodePath).find((each) => find(each)?.overridesFiles === true)
    const applyRules = (isForced: boolean): Promise<unknown> | undefined => {
      // Netlify applies no rule to its own paths.
      if (path.startsWith("/.netlify/")) return undefined
      for (const [rule, captures] of settings.redirects.match(path)) {
        if (isForced && !rule.isForced) return undefined
        const target = SiteRedirects.targetOf(rule, captures, url.pathname)
        if (SiteRedirects.isRedirect(rule.status)) {
          if (target === url.pathname) continue
          return redirect(target, rule.status)
        }
        const file = isRead ? SiteIndex.find(files, SiteIndex.pathOf(target)) : undefined
        const route = file === undefined && rule.status === 200 ? find(target) : undefined
        // With a placeholder, the visitor chooses the file.
        const guard = target === rule.target ? undefined : guardOf(file)
        if (guard !== undefined) return redirect(guard, 307)
        if (file !== undefined || route !== undefined) return file ? send(file, rule.status) : finish(route?.run())
        if (rule.status !== 200) return finish(new Response(null, { status: rule.status }))
      }
      return undefined
    }
    const serve = (spa: boolean): Promise<unknown> | undefined => {
      const acceptsHtml = request.headers.get("accept")?.includes("text/html") === true
      const found = SiteIndex.resolve(site, { path, url: url.pathname, hasSlash: path.endsWith("/"), acceptsHtml, spa })
      if (found._tag === "File") return send(found.path, found.status)
      if (found._tag === "NotFound") return undefined
      return redirect(found._tag === "AddSlash" ? `${SiteIndex.encodePath(path)}/` : found.target, 301)
    }
    const forced = applyRules(true)
    if (forced !== undefined) return forced
    const route = find(url.pathname)
    const isPreflight = request.method === "OPTIONS" && request.headers.has("access-control-request-method")
    if (isPreflight && route?.leavesPreflight === true) {
      const response = withHeaders(new Response(null, { status: 204 }), shared, path, false)
      if (response instanceof Response && response.headers.has(allowOrigin)) return chooseOrigin(response, request)
    }
    // Files match the decoded path and a shorter one, so `/admin%2Fa` and `/admin.html` would get past a check.
    const file = isRead ? SiteIndex.find(files, path) : undefined
    if (file !== undefined && isForwarded && hasNeedlessEscape(url.pathname)) {
      return redirect(SiteIndex.encodePath(path), 307)
    }
    const guard = route?.overridesFiles === true ? undefined : guardOf(file)
    if (guard !== undefined) return redirect(guard, 307)

    const isExact = files.has(path.endsWith("/") ? `${path}index.html` : path)
    const isFile = isExact || (/[*+]$/.test(route?.path ?? "*") && SiteIndex.find(files, path) !== undefined)
    // A route for every path would leave a single-page app no pages.
    const isPage = options.spa && route?.path === "/*" && request.headers.get("sec-fetch-mode") === "navigate"
    if (isRead && route?.overridesFiles !== true && (isFile || isPage)) return serve(isPage)
    if (route !== undefined) return finish(route.run())
    return applyRules(false) ?? (isRead ? serve(options.spa) : undefined)
  }
}
