/** What the control plane, the gateway and the executor agree on about volumes. PURE.
 *
 * A function has one volume, which holds all the paths that it declares. On disk, each path has a directory of its own
 * at the top of the volume, so an app can never replace one path's parent with a symlink. */

/** The settings of a version that decide how many instances it has. */
interface Settings {
  readonly limits: { readonly instances: number; readonly maxInstances?: number }
  readonly options?: { readonly volumes?: ReadonlyArray<string>; readonly singleInstance?: true }
}

/** The part of a volume's record that gateways receive. `id` changes whenever the data is moved or replaced. */
export interface Location {
  readonly node: string
  readonly id: string
}

export interface Mount {
  /** The volume's directory on this node. */
  readonly root: string
  /** The paths to link into the app's working directory. */
  readonly paths: ReadonlyArray<string>
}

export interface Header {
  /** A slash-separated relative path. */
  readonly path: string
  readonly kind: "file" | "directory" | "link"
  readonly mode: number
  readonly mtimeMs: number
  /** The target of a link. */
  readonly target?: string
}

/** A tree of files is a sequence of headers. A file's header is followed by its content. */
export type Item = Header | Uint8Array

/** Every piece of a file but the last has this size. */
export const chunkBytes = 256 * 1024

/** A volume that exceeds either limit still works, but gets no snapshots. */
export const maxBytes = 2 * 1024 ** 3
export const maxFiles = 100_000

/** Duplicates a value in `Manifest.defaults`, which the gateway's thread does not load. */
export const defaultInstances = 4

/** Whether only one instance may use the volume at a time, because the user has not asked for more. */
export const isExclusive = ({ limits, options }: Settings): boolean =>
  options?.volumes !== undefined &&
  (options.singleInstance === true ||
    (limits.maxInstances ?? (limits.instances === defaultInstances ? 1 : limits.instances)) === 1)

/** During an upgrade, a node can be replaced by one that shares its disk, and whose name differs by this suffix. */
export const machineOf = (node: string): string => node.replace(/\.b$/, "")

/** Picks the oldest of `nodes` that has the disk of the node `holder`. */
export const findOwner = <N extends { readonly id: string; readonly startedAt?: number | undefined }>(
  nodes: ReadonlyArray<N>,
  holder: string
): N | undefined =>
  nodes.filter(({ id }) => machineOf(id) === machineOf(holder))
    .sort((a, b) => (a.startedAt ?? 0) - (b.startedAt ?? 0))[0]

/** The extensions of the files that a volume can keep without their directory. */
export const fileExtensions = ["db", "db3", "sqlite", "sqlite3", "json", "jsonl", "yaml", "yml", "csv", "txt"]

/** Whether a path names a file instead of a directory. The name decides, because the file may not exist yet. */
export const isFile = (path: string): boolean => fileExtensions.some((extension) => path.endsWith(`.${extension}`))

export const sqliteSignature = "SQLite format 3\0"

/** The suffixes of the files that SQLite keeps beside a database, or beside the target of a link to one. */
export const sidecars = ["-wal", "-journal", "-shm"]

/** Returns the name of the directory that stores a path. */
export const directoryOf = (path: string): string => path.replace(/[%/]/g, encodeURIComponent)

const contains = (path: string, inner: string): boolean =>
  `${inner}/`.startsWith(`${path}/`) || (isFile(path) && sidecars.some((suffix) => inner === path + suffix))

/** Converts a path in the project to its place in the volume. Returns undefined if none of `paths` holds it. */
export const toStored = (paths: ReadonlyArray<string>, inner: string): string | undefined => {
  const [path] = paths.filter((each) => contains(each, inner)).sort((a, b) => b.length - a.length)
  if (path === undefined) return undefined
  return directoryOf(path) + (isFile(path) ? `/${inner.slice(path.lastIndexOf("/") + 1)}` : inner.slice(path.length))
}

/** The inverse of `toStored`. Returns undefined for the directory of a file, which the project does not have. */
export const toProject = (stored: string): string | undefined => {
  const [directory = "", ...rest] = stored.split("/")
  const path = directory.replace(/%2[5F]/g, decodeURIComponent)
  if (!isFile(path)) return [path, ...rest].join("/")
  return rest.length === 0 ? undefined : [...path.split("/").slice(0, -1), ...rest].join("/")
}
