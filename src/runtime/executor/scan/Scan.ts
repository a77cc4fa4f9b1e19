/** Lists and reads a tree of files without following links. Sockets, pipes and devices are left out. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Volume from "../../../contract/protocol/Volume.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as DatabaseCopy from "./DatabaseCopy.ts"
import { toPath, toText } from "./ScanNames.ts"

const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = Fs.constants
const { chunkBytes, sidecars, sqliteSignature: signature } = Volume

export interface Found {
  readonly path: string
  /** The absolute path. */
  readonly file: string
  readonly stats: Fs.Stats
  /** The suffixes of the files beside this one that are named like SQLite's. */
  readonly sidecars: ReadonlyArray<string>
}

/** Receives the paths that cannot be read. It may throw to end the walk. */
export type OnError = (path: string, cause: unknown) => void

/** Whether the error means that the app has deleted or replaced the file in the meantime. */
export const isGone = (cause: unknown): boolean =>
  /^(?:ENOENT|ENOTDIR|ELOOP|EINVAL)$/.test(SystemError.codeOf(cause) ?? "")

export const open = (file: string): number => Fs.openSync(toPath(file), O_RDONLY | O_NOFOLLOW | O_NONBLOCK)

export const namesIn = (directory: string): ReadonlyArray<string> => {
  const names = Fs.readdirSync(toPath(directory))
  return names.some((name) => name.includes("\ufffd"))
    ? Fs.readdirSync(toPath(directory), { encoding: "buffer" }).map(toText)
    : names
}

/** Lists `paths` and everything below them, in the order of `Volume.precedes`. */
export function* list(
  root: string,
  paths: ReadonlyArray<string>,
  onError: OnError,
  { parent = "", skipped = "/" } = {}
): Generator<Found> {
  const journals = new Set(paths.filter((name) => sidecars.some((suffix) => name.endsWith(suffix))))
  for (const name of paths.toSorted()) {
    const path = parent + name
    if (path === skipped) continue
    const file = `${root}/${parent}${name}`
    let stats: Fs.Stats | undefined = undefined
    let names: ReadonlyArray<string> = []
    try {
      stats = Fs.lstatSync(toPath(file))
      // The second look reveals any change to the directory up to the end of its listing.
      if (stats.isDirectory()) [names, stats] = [namesIn(file), Fs.lstatSync(toPath(file))]
    } catch (cause) {
      onError(path, cause)
    }
    if (stats === undefined || !(stats.isFile() || stats.isDirectory() || stats.isSymbolicLink())) continue
    yield { path, file, stats, sidecars: journals.size === 0 ? [] : sidecars.filter((_) => journals.has(name + _)) }
    if (names.length > 0) yield* list(root, names, onError, { parent: `${path}/`, skipped })
  }
}

export const isSparse = ({ blocks, size }: Fs.Stats): boolean => size > 4096 && blocks * 512 < size

export const headerOf = ({ file, path, stats }: Found): Volume.Header => {
  const common = { path, mode: stats.mode & 0o7777, mtimeMs: Math.floor(stats.mtimeMs) }
  if (stats.isDirectory()) return { ...common, kind: "directory" }
  if (stats.isFile()) return { ...common, kind: "file", size: stats.size, ...isSparse(stats) && { isSparse: true } }
  return { ...common, kind: "link", target: toText(Fs.readlinkSync(toPath(file), { encoding: "buffer" })) }
}

export const isDatabase = (descriptor: number): boolean => {
  const start = Buffer.alloc(signature.length)
  Fs.readSync(descriptor, start, 0, start.length, 0)
  return start.toString() === signature
}

/** Reads a file up to the length that it has now. Each chunk is valid only until the next one is read. */
export function* chunksOf(descriptor: number): Generator<Buffer> {
  const { size } = Fs.fstatSync(descriptor)
  const buffer = Buffer.allocUnsafe(Math.min(size, chunkBytes))
  for (let position = 0; position < size; position += chunkBytes) {
    const length = Fs.readSync(descriptor, buffer, 0, Math.min(chunkBytes, size - position), position)
    if (length > 0) yield buffer.subarray(0, length)
    if (length < chunkBytes) return
  }
}

/** Copies a database that may be in use to `scratch`, and returns a descriptor for the copy. */
export const copyDatabase = async ({ file, path }: Found, descriptor: number, scratch: string): Promise<number> => {
  const copy = Path.join(scratch, "database")
  await DatabaseCopy.write({ file, descriptor }, copy).catch((cause: Error) => {
    const message = `cannot copy the database ${path}: ${cause.message}`
    if (cause instanceof DatabaseCopy.Damaged) throw new DatabaseCopy.Damaged(message, { cause })
    const error = new Error(message, { cause })
    throw Object.assign(error, SystemError.codeOf(cause) === "ENOSPC" && { code: "ENOSPC" })
  })
  const opened = open(copy)
  Fs.rmSync(copy)
  return opened
}

/** Reads `paths` and everything below them, and fails if one cannot be read. With a `scratch` directory, databases are
 * copied through it, and their journals are left out. Without one, nothing may be writing. */
export async function* walk(root: string, paths: ReadonlyArray<string>, scratch?: string): AsyncGenerator<Volume.Item> {
  const skipped = new Set<string>()
  const onError: OnError = (_, cause) => {
    if (!isGone(cause)) throw cause
  }
  for (const found of list(root, paths, onError)) {
    if (skipped.has(found.path)) continue
    const descriptors: Array<number> = []
    try {
      if (found.stats.isFile()) descriptors.push(open(found.file))
      const [original] = descriptors
      if (scratch !== undefined && original !== undefined && isDatabase(original)) {
        descriptors.push(await copyDatabase(found, original, scratch))
        for (const suffix of sidecars) skipped.add(found.path + suffix)
      }
      yield headerOf(found)
      for (const descriptor of descriptors.slice(-1)) for (const chunk of chunksOf(descriptor)) yield Buffer.from(chunk)
    } catch (cause) {
      onError(found.path, cause)
    } finally {
      for (const descriptor of descriptors) Fs.closeSync(descriptor)
    }
  }
}
