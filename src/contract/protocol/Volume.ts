/** The volume definitions that the control plane, the gateway and the executor share. PURE.
 *
 * A function has one volume, which holds all the paths that it declares. On disk, each path has a directory of its own
 * at the top of the volume, so an app can never replace one path's parent with a symlink. */

/** The part of a volume's record that gateways receive. `id` changes whenever the data is moved or replaced. */
export interface Location {
  readonly node: string
  readonly id: string
  /** Whether everything else stops using the volume while a release command runs. By default, it does unless the app
   * has several instances. */
  readonly stopsForRelease?: boolean | undefined
}

export interface Mount {
  /** The volume's directory on this node. */
  readonly root: string
  /** The paths to link into the app's working directory. */
  readonly paths: ReadonlyArray<string>
}

/** The result of one pass over a volume. */
export interface Outcome {
  /** Whether the changes bring the tree to a state that the volume had at one moment. */
  readonly isAtomic: boolean
  /** The number of paths that could not be read, and the first few with their causes. */
  readonly omitted: { readonly count: number; readonly examples: ReadonlyArray<string> }
  /** The databases that SQLite has rejected in any pass so far. The pass that finds one does not read it. */
  readonly damaged: Outcome["omitted"]
}

/** How a pass treats the files that an app is changing.
 *
 * `settled` leaves them for a later pass. `paused` copies them while the app is paused. `running` reads them as they are,
 * except that it copies each SQLite database consistently. `raw` reads them as they are, and `stopped` is the same for a
 * volume that nothing uses. */
export type Pass =
  | { readonly _tag: "settled" | "running" | "raw" | "stopped" }
  | { readonly _tag: "paused"; readonly maxMs: number }

export interface Header {
  /** A slash-separated relative path. A byte that is not valid UTF-8 becomes the lone surrogate U+DC00 plus the byte. */
  readonly path: string
  readonly kind: "file" | "directory" | "link"
  readonly mode: number
  readonly mtimeMs: number
  /** A file's length when it was listed. Its content decides the length that is stored. */
  readonly size?: number
  /** The target of a link. */
  readonly target?: string
  /** An earlier file that this one is a hard link to. */
  readonly sameAs?: string
  readonly isSparse?: true
  /** Identifies this state of the file on its disk. It is absent if the file could change without getting a new one. */
  readonly stamp?: string
}

/** A tree of files is a sequence of headers. A file's header is followed by its content. */
export type Item = Header | Uint8Array

/** The changes to a tree are a sequence of the headers that differ. */
export type Change =
  | Item
  /** The next chunk is the one that the file already has at that position. */
  | "same"
  /** The next chunk is `chunkBytes` zeros. */
  | "zeros"
  | { readonly path: string; readonly kind: "removed" }

/** The files of one path that a snapshot already has. `chunks` lists the SHA-256 digests of a file's content. */
export interface Known {
  readonly path: string
  readonly stamp?: string | undefined
  readonly chunks?: ReadonlyArray<string> | undefined
}

/** Every piece of a file but the last has this size. */
export const chunkBytes = 256 * 1024

/** The SHA-256 digest of a chunk of zeros. */
export const zerosDigest = "8a39d2abd3999ab73c34db2476849cddf303ce389b35826850f9a700589b4a90"

/** Whether `a` comes first when a tree is walked, parents first and by name. */
export const precedes = (a: string, b: string): boolean => a.replaceAll("/", "\0") < b.replaceAll("/", "\0")

/** Lets the app write to a file that comes from a project, even if it is read-only there. */
export const writable = (item: Item): Item =>
  item instanceof Uint8Array ? item : { ...item, mode: item.mode | (item.kind === "directory" ? 0o700 : 0o600) }

/** The extensions of the files that a volume can keep without their directory. */
export const fileExtensions = ["db", "db3", "sqlite", "sqlite3", "json", "jsonl", "yaml", "yml", "csv", "txt"]

/** Marks a path as a file, whatever its extension. */
export const filePrefix = "file:"

/** Returns the place of a volume's path in the project. */
export const placeOf = (path: string): string => path.startsWith(filePrefix) ? path.slice(filePrefix.length) : path

/** Whether a path names a file instead of a directory. The name decides, because the file may not exist yet. */
export const isFile = (path: string): boolean =>
  path.startsWith(filePrefix) || fileExtensions.some((extension) => path.endsWith(`.${extension}`))

/** The suffix under which a volume keeps the old content of a single file that the app has renamed. */
export const renamedSuffix = ".previous"

export const sqliteSignature = "SQLite format 3\0"

/** The suffixes of the files that SQLite keeps beside a database, or beside the target of a link to one. */
export const sidecars = ["-wal", "-journal", "-shm"]

/** Returns the name of the directory that stores a path. */
export const directoryOf = (path: string): string => path.replace(/[%/]/g, encodeURIComponent)

const contains = (path: string, inner: string): boolean =>
  `${inner}/`.startsWith(`${placeOf(path)}/`) ||
  (isFile(path) && [...sidecars, renamedSuffix].some((suffix) => inner === placeOf(path) + suffix))

/** Converts a path in the project to its place in the volume. Returns undefined if none of `paths` holds it. */
export const toStored = (paths: ReadonlyArray<string>, inner: string): string | undefined => {
  const [path] = paths.filter((each) => contains(each, inner)).sort((a, b) => b.length - a.length)
  if (path === undefined) return undefined
  const rest = isFile(path) ? `/${inner.slice(placeOf(path).lastIndexOf("/") + 1)}` : inner.slice(path.length)
  return directoryOf(path) + rest
}

/** The inverse of `toStored`. Returns undefined for the directory of a file, which the project does not have. */
export const toProject = (stored: string): string | undefined => {
  const [directory = "", ...rest] = stored.split("/")
  const path = directory.replace(/%2[5F]/g, decodeURIComponent)
  // An app can create a directory of any name at the top of its volume.
  if (/(?:^|\/)\.{0,2}(?:\/|$)/.test(path)) return stored
  if (!isFile(path)) return [path, ...rest].join("/")
  return rest.length === 0 ? undefined : [...placeOf(path).split("/").slice(0, -1), ...rest].join("/")
}
