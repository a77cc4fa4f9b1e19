/** Reads the extracted files of static sites, and keeps small files in memory.
 *
 * Invariants: M5 (at most `maxSites` file lists and `maxCachedBytes` of content are retained). */
import * as Crypto from "node:crypto"
import { createReadStream } from "node:fs"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as HashedAsset from "../../../contract/HashedAsset.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Publication from "../../../contract/Publication.ts"
import * as SiteIndex from "../../../contract/SiteIndex.ts"
import * as Bounded from "../../../os/Bounded.ts"
import * as SystemError from "../../../os/SystemError.ts"

const maxSites = 256
const maxCachedBytes = 32 * 1024 * 1024
/** Larger files are streamed from disk. */
const maxCachedFileBytes = 512 * 1024
/** How much of a site's scripts and styles is searched for the names of assets. */
const maxScannedBytes = 16 * 1024 * 1024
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

/** A static site, or one directory of an app's files. */
export interface Origin {
  readonly manifest: Link.Version
  readonly directory?: string | undefined
}

export interface Site extends SiteIndex.Site {
  readonly origin: Origin
  /** Maps URL paths to locations on disk. */
  readonly files: ReadonlyMap<string, string>
  /** Whether the version has a file but does not publish it. */
  readonly withholds: (path: string) => boolean
  /** See `Publication.rules`. */
  readonly rules: ReadonlySet<string>
  /** The hashed file names that a bundler's output refers to. They are found on first use. */
  readonly referenced: () => Promise<ReadonlySet<string>>
}

export interface Source {
  /** Extracts files if necessary, and returns the location of the directory or of the site's entry file. */
  bundle(manifest: Link.Version, directory?: string): Promise<string>
  repair(manifest: Link.Version): Promise<boolean>
}

const keyOf = ({ directory = "", manifest }: Origin): string => manifest.bundle + directory

/** Lists regular files only, so symbolic links are never served. */
const scan = async (origin: Origin, path: string): Promise<Site> => {
  const isSite = origin.directory === undefined
  // Reject ordinary function bundles. They share a directory with other functions' code, which must never be served.
  if (isSite && !["index.html", SiteIndex.settingsFile].includes(Path.basename(path))) {
    throw new TypeError("the entry point of a static site must be index.html")
  }
  const root = isSite ? Path.dirname(path) : path
  const entries = await Fs.readdir(root, { recursive: true, withFileTypes: true })
    .catch((error: unknown) => !isSite && SystemError.codeOf(error) === "ENOENT" ? [] : Promise.reject(error))
  const files = new Map<string, string>()
  for (const each of entries) {
    const location = Path.join(each.parentPath, each.name)
    if (each.isFile()) files.set(location.slice(root.length).replaceAll(Path.sep, "/").normalize(), location)
  }
  const file = files.get(`/${isSite ? SiteIndex.settingsFile : Publication.fileName}`)
  const stored = file === undefined ? undefined : JSON.parse(await Fs.readFile(file, "utf8"))
  const { rules, withheld = [] }: Partial<Publication.Publication> = stored ?? {}
  const withholds = Publication.withholds({ withheld })
  let referenced: Promise<ReadonlySet<string>> | undefined
  return {
    origin,
    files,
    settings: isSite && stored !== undefined ? SiteIndex.parseSettings(stored) : undefined,
    withholds: (path) => withholds(path.slice(1)),
    rules: new Set(rules),
    referenced: () => referenced ??= findReferences(files)
  }
}

/** A file that is too large or unreadable is skipped, which only makes browsers revalidate the assets that it names. */
const findReferences = async (files: Site["files"]): Promise<ReadonlySet<string>> => {
  const names = new Set<string>()
  let budget = maxScannedBytes
  for (const [path, location] of [...files].filter(([path]) => HashedAsset.isOutput(path))) {
    const size = await Fs.stat(location).then(({ size }) => size + 16_384, () => Infinity)
    if (size > budget) continue
    budget -= size
    for (const name of HashedAsset.references(path, await Fs.readFile(location, "latin1").catch(() => ""))) {
      names.add(name)
    }
  }
  return names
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
  readonly #sites = new Map<
    string,
    { readonly site: Promise<Site>; renewedAt: number; renewal: Promise<unknown> | undefined }
  >()
  readonly #contents = new Map<string, Promise<Content>>()
  /** The estimated memory use of each loaded entry of `#contents`, oldest first. */
  readonly #sizes = new Map<string, number>()
  readonly #repairs = new Map<string, Promise<unknown>>()
  #bytes = 0

  constructor(source: Source) {
    this.#source = source
  }

  /** Returns a site's file list. The files may have been removed since; call `keep` before reading one. */
  open(origin: Origin, now: number): Promise<Site> {
    const key = keyOf(origin)
    const known = this.#sites.get(key)
    if (known !== undefined) return known.site
    Bounded.trim(this.#sites, maxSites - 1)
    const site = this.#source.bundle(origin.manifest, origin.directory).then((path) => scan(origin, path))
    site.catch(() => this.#sites.delete(key))
    this.#sites.set(key, { site, renewedAt: now, renewal: undefined })
    return site
  }

  /** Tells the control plane that a site is in use. Returns a promise to wait for if the site has been idle for so long
   * that its files may have to be extracted again. */
  keep({ origin }: Site, now: number): Promise<unknown> | undefined {
    const known = this.#sites.get(keyOf(origin))
    if (known === undefined || now - known.renewedAt < renewMs) return known?.renewal
    // If this fails, the next read from disk reports the problem.
    const renewal = this.#source.bundle(origin.manifest, origin.directory).catch(() => {})
    if (now - known.renewedAt > 5 * renewMs) known.renewal = renewal.then(() => known.renewal = undefined)
    known.renewedAt = now
    return known.renewal
  }

  /** Asks the control plane to verify the files, so that the next `open` extracts them again if any are missing. */
  repair(manifest: Link.Version): Promise<unknown> {
    const repair = this.#repairs.get(manifest.bundle) ?? this.#source.repair(manifest).finally(() => {
      this.#repairs.delete(manifest.bundle)
      for (const key of this.#sites.keys()) if (key.startsWith(manifest.bundle)) this.#sites.delete(key)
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
