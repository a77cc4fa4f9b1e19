/** Writes a tree of files to a directory that no app can reach yet.
 *
 * Links are created last, so that no file is ever written through one. A draft has none, and its directories stay
 * writable, so it can be updated in place. */
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as Volume from "../../contract/protocol/Volume.ts"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as Directory from "../../os/Directory.ts"
import * as SystemError from "../../os/SystemError.ts"
import { toPath } from "../../runtime/executor/scan/ScanNames.ts"

const { O_CREAT, O_EXCL, O_NOFOLLOW, O_WRONLY } = Fs.constants
const blockBytes = 4096
const concurrentSyncs = 16
const roomCheckBytes = 8 * 1024 * 1024
const zeros = Buffer.alloc(Volume.chunkBytes)

export interface Options {
  readonly isDraft?: boolean | undefined
  readonly isUpdate?: boolean
  /** Rejects if the disk is too full to go on. */
  readonly checkRoom: () => Promise<void>
}

interface File {
  readonly header: Volume.Header
  readonly handle: Fs.FileHandle
  /** The length of the old content, which must be overwritten even by zeros. */
  readonly oldSize: number
  position: number
}

/** Converts to seconds. The addition keeps rounding errors from giving the previous millisecond. */
const timeOf = ({ mtimeMs }: Volume.Header): number => (Math.max(0, mtimeMs) + 0.002) / 1000

const ignoring = (codes: RegExp) => (cause: unknown) =>
  codes.test(SystemError.codeOf(cause) ?? "") ? undefined : Promise.reject(cause)

const writeAt = async (handle: Fs.FileHandle, bytes: Uint8Array, position: number): Promise<void> => {
  for (let at = 0; at < bytes.length;) {
    at += (await handle.write(bytes, at, bytes.length - at, position + at)).bytesWritten
  }
}

/** Writes a chunk, leaving out the blocks of zeros in a sparse file. Returns the number of bytes written. */
const append = async (file: File, chunk: Uint8Array): Promise<number> => {
  const { handle, header, oldSize, position } = file
  const isHole = (at: number): boolean =>
    header.isSparse === true && position + at >= oldSize &&
    zeros.subarray(0, Math.min(blockBytes, chunk.length - at)).equals(chunk.subarray(at, at + blockBytes))
  let written = 0
  file.position += chunk.length
  if (chunk === zeros && isHole(0)) return 0
  for (let from = 0, to = 0; from < chunk.length; from = to += blockBytes) {
    while (to < chunk.length && !isHole(to)) to += blockBytes
    await writeAt(handle, chunk.subarray(from, to), position + from)
    written += to - from
  }
  return written
}

const finishFile = async ({ handle, header, position }: File): Promise<void> => {
  try {
    await handle.truncate(position)
    await handle.chmod(header.mode & 0o777)
    await handle.utimes(timeOf(header), timeOf(header))
    await handle.sync()
  } finally {
    await handle.close()
  }
}

/** Creates the links, and gives the directories their modes and times. */
const finishTree = async (root: string, headers: ReadonlyArray<Volume.Header>, directories: ReadonlySet<string>) => {
  const at = (path: string) => toPath(Path.join(root, path))
  for (const { path, sameAs } of headers) if (sameAs !== undefined) await Fs.link(at(sameAs), at(path))
  for (const header of headers.filter(({ kind }) => kind === "link")) {
    await Fs.symlink(toPath(header.target ?? ""), at(header.path))
    await Fs.lutimes(at(header.path), timeOf(header), timeOf(header))
  }
  const described = new Map(headers.map((header) => [header.path, header]))
  for (const path of [...directories].sort().reverse()) {
    const handle = await Fs.open(at(path), "r")
    const header = described.get(path)
    try {
      // The directory of a volume's path is renamed, which needs permission to write to it.
      if (header !== undefined) await handle.chmod(header.mode & 0o3777 | (path.includes("/") ? 0 : 0o700))
      if (header !== undefined) await handle.utimes(timeOf(header), timeOf(header))
      await handle.sync()
    } finally {
      await handle.close()
    }
  }
}

const extract = async (root: string, changes: AsyncIterable<Volume.Change>, options: Options): Promise<void> => {
  const directories = new Set(["."])
  const postponed = new Array<Volume.Header>()
  const finishing: Array<Promise<void>> = []
  const at = (path: string) => toPath(Path.join(root, path))
  let file: File | undefined
  let unchecked = 0
  const endFile = async (): Promise<void> => {
    if (file !== undefined) finishing.push(finishFile(file))
    file = undefined
    finishing.at(-1)?.catch(() => {}) // It is awaited in its turn.
    if (finishing.length > concurrentSyncs) await finishing.shift()
  }
  const begin = async (header: Volume.Header): Promise<File | undefined> => {
    const { kind, path, sameAs } = header
    const directory = kind === "directory" ? path : Path.dirname(path)
    if (directory === ".") {
      throw new Error(`${path} must be a directory, or else be declared as ${Volume.filePrefix}${path}`)
    }
    if (!directories.has(directory)) await Fs.mkdir(at(directory), { recursive: true })
    for (let each = directory; !directories.has(each); each = Path.dirname(each)) directories.add(each)
    if (kind !== "file" || sameAs !== undefined) return void postponed.push(header)
    if (options.isUpdate) await Fs.chmod(at(path), 0o600).catch(ignoring(/ENOENT/))
    const handle = await Fs.open(at(path), O_WRONLY | O_CREAT | O_NOFOLLOW | (options.isUpdate ? 0 : O_EXCL), 0o600)
    return { header, handle, position: 0, oldSize: options.isUpdate ? (await handle.stat()).size : 0 }
  }
  try {
    for await (const change of changes) {
      if (unchecked >= roomCheckBytes) unchecked = await options.checkRoom().then(() => 0)
      if (typeof change === "string" || change instanceof Uint8Array) {
        if (file === undefined) continue
        if (change === "same") file.position = Math.min(file.position + Volume.chunkBytes, file.header.size ?? Infinity)
        else unchecked += await append(file, change === "zeros" ? zeros : change)
        continue
      }
      await endFile()
      unchecked += blockBytes
      if (change.kind !== "removed") file = await begin(change)
      else if (directories.has(change.path)) throw new Error("the snapshot's entries are out of order")
      else await Fs.rm(at(change.path), { recursive: true, force: true }).catch(ignoring(/ENOTDIR/))
    }
    await endFile()
    await Promise.all(finishing)
  } finally {
    await Promise.allSettled([...finishing, file?.handle.close()])
  }
  if (options.isDraft !== true) await finishTree(root, postponed, directories)
}

export const draftOf = (root: string): string => `${root}.partial`

/** See `Disk.write`. */
export const write = async (
  root: string,
  { changes, directories }: {
    readonly directories: ReadonlyArray<string>
    readonly changes: AsyncIterable<Volume.Change>
  },
  options: Options
): Promise<void> => {
  const draft = draftOf(root)
  await (options.isUpdate ? Fs.access(draft) : Directory.remove(draft))
  let isKept = false
  try {
    await DataDirectory.make(draft)
    await extract(draft, changes, options)
    if ((isKept = options.isDraft === true)) return
    for (const name of directories) await DataDirectory.make(Path.join(draft, name))
    await DataDirectory.make(root)
    const existing = await Fs.readdir(root)
    for (const name of await Fs.readdir(draft)) {
      if (!existing.includes(name)) await Fs.rename(Path.join(draft, name), Path.join(root, name))
    }
    await DataDirectory.sync(root)
  } finally {
    if (!isKept) await Directory.remove(draft)
  }
}
