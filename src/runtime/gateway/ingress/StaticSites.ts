/** Serves static sites and the static files of apps from the gateway, without an instance. A hashed asset that a version
 * lacks is taken from the function's other versions, so that a deploy does not break open tabs. Loaded on first use.
 *
 * Invariants: F1 (every accepted request ends exactly once), M5 (pending requests and open files are limited, and a
 * client that stops reading is disconnected). */
import * as Fs from "node:fs/promises"
import * as HashedAsset from "../../../contract/HashedAsset.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as SiteHeaders from "../../../contract/SiteHeaders.ts"
import * as SiteIndex from "../../../contract/SiteIndex.ts"
import * as SiteRedirects from "../../../contract/SiteRedirects.ts"
import * as Bundles from "../../../platform/stored/Bundles.ts"
import type * as CallError from "../dispatch/CallError.ts"
import * as CallReport from "../dispatch/CallReport.ts"
import type { Dispatcher } from "../dispatch/Dispatcher.ts"
import type { Exchange, ResponseSink } from "../http/Exchange.ts"
import type { HttpCall, Options as CallOptions } from "../http/HttpCall.ts"
import * as ServedBy from "../http/ServedBy.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import * as FileResponse from "./FileResponse.ts"
import * as FileStream from "./FileStream.ts"
import { RecentAssetCall } from "./RecentAssetCall.ts"
import { type Content, type Origin, type Site, SiteFiles, type Source } from "./SiteFiles.ts"

const maxPending = 8192
const maxStreams = 1024
/** Matches an escaped letter, digit or one of `-./_~`. An app might not recognize a protected path that has one. */
const needlessEscape = /%(?:2[d-f]|3\d|[46][1-9a-f]|5[\daf]|7[\dae])/i
const immutable = "max-age=31536000, immutable"

export interface Options {
  readonly self: string
  readonly dispatcher: Pick<Dispatcher, "now"> & {
    readonly local: Source
    readonly functions: Pick<Dispatcher["functions"], "entries">
  }
  readonly metrics: Pick<GatewayMetrics, "record">
}

/** The parts of an exchange that serving a file needs. `TestFunctions` provides them without a socket. */
export interface FileExchange extends Pick<Exchange, "answer" | "callId" | "error" | "finishHead" | "url"> {
  readonly request: Pick<Exchange["request"], "headers" | "method">
  readonly response: Pick<ResponseSink, "destroyed" | "headersSent" | "parts" | "statusCode" | "writeHead"> & {
    end(body?: Uint8Array): unknown
  }
}

export interface Request {
  readonly exchange: FileExchange
  readonly manifest: Link.Version
  /** During a rollout, the other version that is receiving traffic. */
  readonly peer: Link.Version | undefined
  /** The path and query, relative to the site's root. */
  readonly url: string
  /** Whether the function sees the whole path instead. */
  readonly keepsPrefix: boolean
  /** Returns the path at which clients see the site's root. */
  readonly base: () => string
  readonly counted: string | undefined
  readonly arrivedAt: number
  /** Passes the request to the function. */
  readonly call: (make?: (options: CallOptions) => HttpCall) => void
}

/** `called` means that the function handles the request. */
type Outcome = "ok" | "aborted" | "called" | CallError.Reason

/** A file to send. `adjust` applies the site's `_headers`. */
interface Found {
  readonly site: Site
  readonly path: string
  readonly status?: number
  readonly cacheControl: string
  readonly adjust?: (fields: ReadonlyArray<string>, isFile: boolean) => ReadonlyArray<string>
}

const cacheControlOf = async ({ referenced }: Site, path: string): Promise<string> => {
  const kind = HashedAsset.classify(path)
  const isImmutable = kind === "hashed" ? (await referenced()).has(path.replace(/.*\//, "")) : kind === "certain"
  return isImmutable ? `public, ${immutable}` : "no-cache"
}

/** A rule may cover names that only an older build has, so a version that lacks one of the live rules supplies nothing.
 * The other side of a rollout serves its files anyway, and a newer one has the last word. */
const maySupply = (
  { origin: { manifest }, rules }: Site,
  { live, path }: { readonly live: Site; readonly path: string },
  { peer }: Request
): boolean =>
  manifest.version === peer?.version
    ? manifest.createdAt > live.origin.manifest.createdAt || !live.withholds(path)
    : !live.withholds(path) && live.rules.isSubsetOf(rules)

const fail = ({ exchange }: Request, reason: CallError.Reason, message?: string): Outcome => {
  exchange.error(reason, { message })
  return reason
}

export class StaticSites {
  readonly #options: Options
  readonly #files: SiteFiles
  #pending = 0
  #streams = 0

  constructor(options: Options) {
    this.#options = options
    this.#files = new SiteFiles(options.dispatcher.local)
  }

  /** Responds to a request and counts it as a call, or passes it to the function. Never rejects. */
  async serve(request: Request): Promise<void> {
    const isSite = request.manifest.options?.static !== undefined
    const outcome = await this.#attempt(request, () => isSite ? this.#serveSite(request) : this.#serveApp(request))
    if (outcome === "called") return
    const { dispatcher, metrics } = this.#options
    const now = dispatcher.now()
    metrics.record(CallReport.ofFile(request, outcome, now), now)
  }

  /** Runs `respond` again after repairing the files if it fails. `respond` must not reject once it has responded. */
  async #attempt(request: Request, respond: () => Promise<Outcome>): Promise<Outcome> {
    try {
      if (this.#pending++ >= maxPending) return fail(request, "no-capacity")
      return await respond().catch(() => this.#files.repair(request.manifest).then(respond))
    } catch (error) {
      // System errors are reduced to their code, because their messages contain local paths.
      const cause = error instanceof Error ? "code" in error ? error.code : error.message : error
      return fail(request, "unavailable", `cannot read the site's files: ${String(cause)}`)
    } finally {
      this.#pending--
    }
  }

  /** Finds the newest other version that has a file that `live` lacks. `originOf` selects the versions to search. */
  async #findRecent(
    request: Request,
    { live, path }: { readonly live: Site; readonly path: string },
    originOf: (manifest: Link.Version) => Origin | false | undefined
  ): Promise<Site | undefined> {
    const { arrivedAt, manifest: { bundle, name } } = request
    const manifests = this.#options.dispatcher.functions.entries.get(name)?.function.manifests ?? []
    // Every newer version has a say, so that a file stays withheld after a deploy drops both the file and its rule.
    const successors = [live]
    for (const manifest of manifests.toSorted((a, b) => b.createdAt - a.createdAt)) {
      const origin = manifest.bundle !== bundle && originOf(manifest)
      // The catalog reports versions whose files are lost. They must not make the live version fail.
      const site = origin && await this.#files.open(origin, arrivedAt).catch(() => undefined)
      if (!site) continue
      const judges = manifest.version === request.peer?.version ? [live] : successors
      if (site.files.has(path) && judges.every((live) => maySupply(site, { live, path }, request))) return site
      successors.push(site)
      if (site.origin.directory === undefined && Bundles.withdrawsEarlierFiles(site)) break
    }
    return undefined
  }

  /** Finds another version of a site that has a file that `live` lacks. */
  #siteWith(request: Request, live: Site, path: string | undefined): Promise<Site | undefined> | undefined {
    if (path === undefined || path.endsWith(".html") || live.files.has(path)) return undefined
    const isHashed = !Bundles.withdrawsEarlierFiles(live) && HashedAsset.classify(path) !== undefined
    // During a rollout, a page may refer to any file of the other version.
    const originOf = (manifest: Link.Version) =>
      manifest.options?.static && (isHashed || manifest.version === request.peer?.version) && { manifest }
    return this.#findRecent(request, { live, path }, originOf)
  }

  async #serveSite(request: Request): Promise<Outcome> {
    const { arrivedAt, exchange, manifest, url } = request
    const { headers, method } = exchange.request
    const path = SiteIndex.pathOf(url)
    const live = await this.#files.open({ manifest }, arrivedAt)
    const site = await this.#siteWith(request, live, path) ?? live
    const { settings } = live
    const sent = exchange.url.split("?", 1)[0] ?? ""
    const query = exchange.url.slice(sent.length)
    const found = SiteIndex.resolve(
      { files: site.files, settings },
      {
        path,
        url,
        hasSlash: sent.endsWith("/"),
        acceptsHtml: headers.accept?.includes("text/html") === true,
        spa: manifest.options?.static?.spa === true
      }
    )
    const adjust = (fields: ReadonlyArray<string>, isFile = false) =>
      settings === undefined ? fields : SiteHeaders.apply(settings.headers, { path: path ?? "/", isFile }, fields)
    const text = (status: number, body: string, ...fields: ReadonlyArray<string>): Outcome => {
      exchange.answer(
        status,
        "text/plain; charset=utf-8",
        body,
        adjust([...fields, ...this.#common(request, "no-cache")])
      )
      return "ok"
    }
    if (found._tag === "Redirect") {
      const target = found.target.startsWith("/") ? request.base() + found.target : found.target
      return text(found.status, "Redirecting", "Location", SiteRedirects.withQuery(target, query))
    }
    if (method !== "GET" && method !== "HEAD") return text(405, "Method Not Allowed", "Allow", "GET, HEAD")
    if (found._tag === "NotFound") return text(404, "Not Found")
    if (found._tag === "AddSlash") {
      // A relative redirect works behind any proxy and cannot point to another host.
      return text(301, "Moved Permanently", "Location", `.${sent.slice(sent.lastIndexOf("/"))}/${query}`)
    }
    const isExact = settings !== undefined && found.path === path && found.status === 200
    return this.#sendFile(request, {
      ...found,
      site,
      adjust,
      cacheControl: isExact ? await cacheControlOf(site, path) : "no-cache"
    })
  }

  /** Handles a `GET` or `HEAD` request for an app that has a static directory or hashed assets. */
  async #serveApp(request: Request): Promise<Outcome> {
    const found = await this.#findStatic(request)
    if (found !== undefined) return this.#sendFile(request, found)
    const recent = await this.#findRecentAsset(request)
    if (request.exchange.response.destroyed) return "aborted"
    if (recent === undefined) request.call()
    else {
      const send = () => void this.#attempt(request, () => this.#sendFile(request, recent))
      request.call((options) => new RecentAssetCall(options, send))
    }
    return "called"
  }

  async #findStatic(request: Request): Promise<Found | undefined> {
    const { arrivedAt, exchange, manifest, url } = request
    const directory = manifest.options?.staticDirectory
    const requested = SiteIndex.pathOf(url)
    if (directory === undefined || requested === undefined) return undefined
    const path = /^[^?]*\/(?:\?|$)/.test(exchange.url) ? `${requested}index.html` : requested
    // If this node cannot extract the files, only requests that look like a file fail. The app can handle the rest.
    const live = await this.#files.open({ manifest, directory }, arrivedAt)
      .catch((error: unknown) => /\.\w+$/.test(requested) ? Promise.reject(error) : undefined)
    const originOf = (other: Link.Version) => {
      const directory = other.options?.staticDirectory
      return directory !== undefined && { manifest: other, directory }
    }
    if (live === undefined) return undefined
    const site = live.files.has(path)
      ? live
      : HashedAsset.classify(path) && await this.#findRecent(request, { live, path }, originOf)
    return site && { site, path, cacheControl: await cacheControlOf(site, path) }
  }

  /** Finds a hashed asset that the app lacks in its other versions. */
  async #findRecentAsset(request: Request): Promise<Found | undefined> {
    const { arrivedAt, exchange, manifest } = request
    const sent = request.keepsPrefix ? exchange.url : request.url
    const url = needlessEscape.test(sent.split("?", 1)[0] ?? "") ? undefined : SiteIndex.pathOf(sent)
    const assets = manifest.options?.hashedAssets
    if (assets === undefined || url?.startsWith(`${assets.path}/`) !== true) return undefined
    // Some frameworks also copy the user's own files into this directory.
    if (HashedAsset.classify(url) === undefined) return undefined
    const path = url.slice(assets.path.length)
    // The app can serve its own assets even if this node cannot list them.
    const live = await this.#files.open({ manifest, directory: assets.directory }, arrivedAt).catch(() => undefined)
    if (live?.files.has(path) !== false) return undefined
    const site = await this.#findRecent(request, { live, path }, (other) => {
      const { directory, path: prefix } = Bundles.hashedAssetsOf(other, assets)
      return other.options?.runtime === "process" && prefix === assets.path && { manifest: other, directory }
    })
    // The app may require authentication, so shared caches must not store the file.
    return site && { site, path, cacheControl: `private, ${immutable}` }
  }

  async #sendFile(request: Request, { adjust, cacheControl, path, site, status = 200 }: Found): Promise<Outcome> {
    const { arrivedAt, exchange: { request: { headers } }, manifest } = request
    const { fields, location } = FileResponse.select(site, path, headers)
    await this.#files.keep(site, arrivedAt)
    try {
      const content = await this.#files.read(location)
      const plan = status === 200
        ? FileResponse.plan(content, headers)
        : { status, fields: [], start: 0, length: content.size }
      const isFile = plan.status < 400
      const all = [...fields, ...plan.fields, ...this.#common(request, isFile ? cacheControl : "no-cache")]
      return await this.#send(request, content, { ...plan, fields: adjust?.(all, isFile) ?? all })
    } catch (error) {
      if (site.origin.manifest.bundle !== manifest.bundle) await this.#files.repair(site.origin.manifest)
      throw error
    }
  }

  /** The headers of every response, including a redirect. */
  #common({ manifest }: Request, cacheControl: string): ReadonlyArray<string> {
    const fields = ["Cache-Control", cacheControl, "X-Content-Type-Options", "nosniff"]
    ServedBy.append(fields, this.#options.self, manifest)
    return fields
  }

  /** Returns false if the exchange has already ended. */
  #writeHead({ exchange }: Request, { fields, length, status }: FileResponse.Plan): boolean {
    if (exchange.response.destroyed || exchange.response.headersSent) return false
    const head = [...fields, "X-Call-Id", exchange.callId]
    if (status !== 304) head.push("Content-Length", String(length))
    exchange.finishHead(head)
    exchange.response.writeHead(status, head)
    return true
  }

  #send(request: Request, { body, location }: Content, plan: FileResponse.Plan): Outcome | Promise<Outcome> {
    const { exchange } = request
    if (body === undefined && plan.length > 0 && exchange.request.method !== "HEAD") {
      if (this.#streams >= maxStreams) return fail(request, "no-capacity", "too many downloads are in progress")
      this.#streams++
      return this.#stream(request, location, plan).finally(() => this.#streams--)
    }
    if (!this.#writeHead(request, plan)) return "aborted"
    exchange.response.end(body?.subarray(plan.start, plan.start + plan.length))
    return "ok"
  }

  async #stream(request: Request, location: string, plan: FileResponse.Plan): Promise<Outcome> {
    const { exchange, manifest } = request
    const file = await Fs.open(location)
    const response = exchange.response.destroyed ? undefined : exchange.response.parts()
    if (response === undefined || !this.#writeHead(request, plan)) return file.close().then(() => "aborted")
    const isComplete = await FileStream.send(file, response, { ...plan, stallMs: manifest.limits.timeoutMs })
    await file.close().catch(() => {})
    return isComplete ? "ok" : "aborted"
  }
}
