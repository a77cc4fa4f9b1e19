/** Reads the extracted files of static sites, and keeps small files in memory.
 *
 * Invariants: M5 (at most `maxSites` file lists and `maxCachedBytes` of content are retained). */
import * as Crypto from "node:crypto"
import { createReadStream } from "node:fs"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import type * as Link from "../../functions/protocol/Link.ts"

const maxSites = 256
const maxCachedBytes = 32 * 1024 * 1024
/** Larger files are streamed from disk. */
const maxCachedFileBytes = 512 * 1024
/** The estimated memory overhead of a cache entry, excluding its body. */
const entryBytes = 512
/** How often to request an active site again, so that the control plane knows its directory is in use and keeps it. */
const renewMs = 60_000

export interface Content {
  readonly location: string
  readonly size: number
  /** A hash of the content, so it is the same on every node and changes only when the file changes. */
  readonly etag: string
  readonly body: Buffer | undefined
}

/** Maps URL paths to locations on disk. */
export type Site = ReadonlyMap<string, string>

export interface Source {
  /** Extracts a version's files if necessary, and returns the location of its entry file. */
  bundle(manifest: Link.Version): Promise<string>
  repair(manifest: Link.Version): Promise<boolean>
}

/** Lists regular files only, so symbolic links are never served. */
const scan = async (entry: string): Promise<Site> => {
  // Reject ordinary function bundles. They share a directory with other functions' code, which must never be served.
  if (Path.basename(entry) !== "index.html") throw new TypeError("the entry point of a static site must be index.html")
  const root = Path.dirname(entry)
  const site = new Map<string, string>()
  for (const each of await Fs.readdir(root, { recursive: true, withFileTypes: true })) {
    const location = Path.join(each.parentPath, each.name)
    if (each.isFile()) site.set(location.slice(root.length).replaceAll(Path.sep, "/").normalize(), location)
  }
  return site
}

const load = async (location: string): Promise<Content> => {
  const { size } = await Fs.stat(location)
  const body = size <= maxCachedFileBytes ? await Fs.readFile(location) : undefined
  const hash = Crypto.createHash("sha256")
  for await (const chunk of body === undefined ? createReadStream(location) : [body]) hash.update(chunk)
  return { location, size: body?.length ?? size, body, etag: `"${hash.digest("base64url").slice(0, 27)}"` }
}

export class SiteFiles {
  readonly #source: Source
  readonly #sites = new Map<string, { readonly site: Promise<Site>; renewAt: number }>()
  readonly #contents = new Map<string, Promise<Content>>()
  /** The estimated memory use of each loaded entry of `#contents`, oldest first. */
  readonly #sizes = new Map<string, number>()
  readonly #repairs = new Map<string, Promise<unknown>>()
  #bytes = 0

  constructor(source: Source) {
    this.#source = source
  }

  open(manifest: Link.Version, now: number): Promise<Site> {
    const known = this.#sites.get(manifest.bundle)
    if (known !== undefined) {
      if (now >= known.renewAt) {
        known.renewAt = now + renewMs
        // If this fails, the next read from disk reports the problem.
        this.#source.bundle(manifest).catch(() => {})
      }
      return known.site
    }
    const [oldest] = this.#sites.keys()
    if (oldest !== undefined && this.#sites.size >= maxSites) this.#sites.delete(oldest)
    const site = this.#source.bundle(manifest).then(scan)
    site.catch(() => this.#sites.delete(manifest.bundle))
    this.#sites.set(manifest.bundle, { site, renewAt: now + renewMs })
    return site
  }

  /** Asks the control plane to verify the files, so that the next `open` extracts them again if any are missing. */
  repair(manifest: Link.Version): Promise<unknown> {
    const repair = this.#repairs.get(manifest.bundle) ?? this.#source.repair(manifest).finally(() => {
      this.#repairs.delete(manifest.bundle)
      this.#sites.delete(manifest.bundle)
    })
    this.#repairs.set(manifest.bundle, repair)
    return repair
  }

  /** A file's location includes its bundle's digest, so cached content never goes stale. */
  read(location: string): Promise<Content> {
    let content = this.#contents.get(location)
    if (content === undefined) {
      this.#contents.set(location, content = load(location))
      content.then((loaded) => this.#retain(loaded), () => this.#contents.delete(location))
    }
    return content
  }

  #retain({ body, location }: Content): void {
    const bytes = entryBytes + (body?.length ?? 0)
    this.#sizes.set(location, bytes)
    this.#bytes += bytes
    for (const [oldest, size] of this.#sizes) {
      if (this.#bytes <= maxCachedBytes) return
      this.#bytes -= size
      this.#sizes.delete(oldest)
      this.#contents.delete(oldest)
    }
  }
}
