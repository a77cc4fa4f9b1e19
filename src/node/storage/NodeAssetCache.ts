/** Unpacks function assets into the `CacheDirectory`.
 *
 * Assets are unpacked into a temporary directory, which is renamed once it is complete. Files are read-only so that an
 * instance cannot accidentally change them for later instances. Files are not synced to disk and may be incomplete
 * after a crash, so the cache is cleared at startup.
 *
 * Files that did not change between two versions are hard links to one inode. Besides saving time and space, this is how
 * `WorkDirectories` recognizes them. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import * as FsCallbacks from "node:fs"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import { promisify } from "node:util"
import { Worker } from "node:worker_threads"
import * as AssetIndex from "../../contract/AssetIndex.ts"
import { StoreError } from "../../library/cluster/Store.ts"
import * as Directory from "../../os/Directory.ts"
import * as NativeTarget from "../../os/NativeTarget.ts"
import * as SystemError from "../../os/SystemError.ts"
import { AssetCache, type Base, type ReadPart } from "../../platform/catalog/AssetCache.ts"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"
import * as CacheDirectory from "./CacheDirectory.ts"

const attempt = <A>(path: string, run: () => Promise<A>): Effect.Effect<A, StoreError> =>
  Effect.uninterruptible(Effect.tryPromise({
    try: run,
    catch: (cause) =>
      new StoreError({
        operation: "create",
        path,
        reason: "Unknown",
        detail: SystemError.messageOf(cause)
      })
  }))

/** Leaves one thread of the default pool free for the catalog's writes. */
const maxConcurrency = 3

// The callback function is about twice as fast as `node:fs/promises`, which opens a `FileHandle` for each file.
const writeFile = promisify(FsCallbacks.writeFile)

/** Runs `use` on each item with limited concurrency. Settles only once no call is in progress. */
const inParallel = async <A>(items: Iterable<A>, use: (item: A) => Promise<unknown>): Promise<void> => {
  const queue = [...items].values()
  const work = async (): Promise<void> => {
    for (const item of queue) await use(item)
  }
  for (const result of await Promise.allSettled(Array.from({ length: maxConcurrency }, work))) {
    if (result.status === "rejected") throw result.reason
  }
}

/** A section of a file, and its offset in that file. */
interface Chunk {
  readonly file: AssetIndex.File
  readonly bytes: Uint8Array
  readonly offset: number
}

/** Calls `use` with the chunks of `files` that each part holds, so that only one part is in memory at a time. Empty
 * files have one empty chunk. */
const forEachPart = <E, E2>(
  { files, parts }: AssetIndex.Index,
  read: ReadPart<E>,
  use: (chunks: ReadonlyArray<Chunk>) => Effect.Effect<void, E2>
): Effect.Effect<void, E | E2> =>
  Effect.suspend(() => {
    const slices = files.flatMap((file) => {
      let end = 0
      return (file.slices.length === 0 ? [[-1, 0, 0] as const] : file.slices)
        .map(([part, start, length]) => ({ file, part, start, length, offset: (end += length) - length }))
    })
    return Effect.forEach(Map.groupBy(slices, ({ part }) => part), ([part, wanted]) =>
      Effect.flatMap(
        part === -1 ? Effect.succeed(new Uint8Array(0)) : read(parts[part]?.digest ?? ""),
        (bytes) =>
          use(wanted.map(({ file, length, offset, start }) => ({
            file,
            offset,
            bytes: bytes.subarray(start, start + length)
          })))
      ), { discard: true })
  })

const modeOf = ({ executable }: AssetIndex.File, isWritable = false): number =>
  (executable === true ? 0o500 : 0o400) | (isWritable ? 0o200 : 0)

/** Whether two files consist of the same bytes of the same parts, and have the same mode. */
const isSame = (
  [index, file]: readonly [AssetIndex.Index, AssetIndex.File],
  [otherIndex, other]: readonly [AssetIndex.Index, AssetIndex.File | undefined]
): boolean =>
  other?.slices.length === file.slices.length && modeOf(other) === modeOf(file) &&
  file.slices.every(([part, start, length], at) => {
    const [otherPart = -1, otherStart, otherLength] = other.slices[at] ?? []
    return start === otherStart && length === otherLength &&
      index.parts[part]?.digest === otherIndex.parts[otherPart]?.digest
  })

interface Layout {
  readonly from: string
  readonly to: string
  readonly folders: ReadonlyArray<string>
  /** The paths to link. */
  readonly shared: ReadonlyArray<string>
}

/** From this many operations, a thread that makes synchronous calls is several times faster than the thread pool. */
const minThreadOperations = 1000

const layOutScript = `
const { linkSync, mkdirSync } = process.getBuiltinModule("node:fs")
const { parentPort, workerData: { folders, from, shared, to } } = process.getBuiltinModule("node:worker_threads")
for (const folder of folders) mkdirSync(to + folder, { recursive: true, mode: 0o700 })
parentPort.postMessage(shared.filter((path) => {
  try { linkSync(from + path, to + path) } catch { return true }
}))`

/** Creates directories and hard links. Returns the paths that could not be linked, because the base was removed or the
 * file system has no hard links. */
const layOut = async (layout: Layout): Promise<ReadonlyArray<string>> => {
  const { folders, from, shared, to } = layout
  if (folders.length + shared.length >= minThreadOperations) {
    const worker = new Worker(layOutScript, { eval: true, execArgv: [], name: "assets", workerData: layout })
    return (await once(worker, "message"))[0]
  }
  const failed: Array<string> = []
  await inParallel(folders, (folder) => Fs.mkdir(to + folder, { recursive: true, mode: 0o700 }))
  await inParallel(shared, (path) => Fs.link(from + path, to + path).catch(() => failed.push(path)))
  return failed
}

const withFile = async <A>(path: string, flags: number, use: (file: Fs.FileHandle) => Promise<A>): Promise<A> => {
  const file = await Fs.open(path, flags, 0o600)
  return use(file).finally(() => file.close())
}

const write = async (path: string, { bytes, file, offset }: Chunk, isWritable: boolean): Promise<void> => {
  if (file.slices.length <= 1) return writeFile(path, bytes, { mode: modeOf(file, isWritable), flag: "wx" })
  await withFile(path, Fs.constants.O_WRONLY | Fs.constants.O_CREAT, async (handle) => {
    for (let at = 0; at < bytes.length;) {
      at += (await handle.write(bytes, at, bytes.length - at, offset + at)).bytesWritten
    }
  })
}

const matches = (path: string, { bytes, file, offset }: Chunk): Promise<boolean> =>
  withFile(path, Fs.constants.O_RDONLY, async (handle) => {
    const { buffer } = await handle.read(Buffer.alloc(bytes.length), 0, bytes.length, offset)
    return buffer.equals(bytes) && (await handle.stat()).size === AssetIndex.sizeOf(file)
  }).catch(() => false)

const make = (root: string, isWritable: boolean): AssetCache["Service"] => {
  const location = (name: string, path: string) => Path.join(root, name, ...path.split("/"))
  const extract = Effect.fnUntraced(
    function*<E>(name: string, index: AssetIndex.Index, read: ReadPart<E>, base?: Base) {
      const at = (path: string): string => `${root}/${name}/${path}`
      const known = new Map(base?.index.files.map((file) => [file.path, file]))
      const isShared = (file: AssetIndex.File): boolean =>
        base !== undefined && isSame([index, file], [base.index, known.get(file.path)])
      const shared = index.files.filter(isShared).map(({ path }) => path)
      const layout = {
        from: `${root}/${base?.name}/`,
        to: at(""),
        folders: [...new Set([".", ...index.files.map(({ path }) => Path.posix.dirname(path))])],
        shared
      }
      const linked = new Set(shared).difference(new Set(yield* attempt(name, () => layOut(layout))))
      const files = index.files.filter(({ path }) => !linked.has(path))
      yield* forEachPart(
        { ...index, files },
        read,
        (chunks) => attempt(name, () => inParallel(chunks, (chunk) => write(at(chunk.file.path), chunk, isWritable)))
      )
      const split = files.filter(({ slices }) => slices.length > 1)
      yield* attempt(name, () => inParallel(split, (file) => Fs.chmod(at(file.path), modeOf(file, isWritable))))
    }
  )
  return AssetCache.of({
    platform: NativeTarget.own(),
    location,
    make: (name, index, read, base) =>
      extract(`.${name}`, index, read, base).pipe(
        Effect.andThen(attempt(name, () => Fs.rename(Path.join(root, `.${name}`), Path.join(root, name)))),
        Effect.tapError(() => Effect.ignore(attempt(name, () => Directory.remove(Path.join(root, `.${name}`)))))
      ),
    isWhole: <E>(name: string, index: AssetIndex.Index, read: ReadPart<E>) => {
      let whole = true
      return forEachPart(index, read, (chunks) =>
        Effect.promise(() =>
          inParallel(chunks, async (chunk) => {
            if (whole && !await matches(location(name, chunk.file.path), chunk)) whole = false
          })
        )).pipe(Effect.map(() => whole))
    },
    remove: (name) => Effect.ignore(attempt(name, () => Directory.remove(Path.join(root, name))))
  })
}

/** Moves the previous process's files aside and deletes them in the background, because deleting large apps would delay
 * startup by many seconds. */
const clear = async (root: string): Promise<void> => {
  const trash = `${root}.old`
  if (!FsCallbacks.existsSync(root) && !FsCallbacks.existsSync(trash)) return
  await Fs.mkdir(trash, { recursive: true, mode: 0o700 })
  await Fs.rename(root, Path.join(trash, randomUUID())).catch(() => Directory.remove(root))
  // Anything that is left behind is deleted at the next start.
  Directory.remove(trash).catch(() => {})
}

/** The caller must hold the lock on the data directory. Files are read-only unless `isWritable` is set. Sandboxes need
 * that, because an overlay keeps a file's mode, and an app may change its own view of a file. */
export const layer = (
  options: { readonly dir: string; readonly grants?: NodeConfig["grants"]; readonly isWritable?: boolean }
): Layer.Layer<AssetCache, StoreError> =>
  Layer.effect(
    AssetCache,
    Effect.gen(function*() {
      const { dir, grants, isWritable = false } = options
      const parent = CacheDirectory.locate({ dataDir: dir, grants })
      const root = Path.join(parent, "folders")
      for (const old of [Path.resolve(dir, "folders"), root]) yield* attempt(old, () => clear(old))
      if (parent !== CacheDirectory.resolve(dir)) {
        const removal = attempt(
          parent,
          () => Promise.all([root, `${root}.old`].map(Directory.remove)).then(() => Fs.rmdir(parent))
        )
        yield* Effect.addFinalizer(() => Effect.ignore(removal, { log: "Warn" }))
      } else if (CacheDirectory.isHidden(parent)) {
        yield* Effect.logWarning("apps run in a hidden directory, so some servers will refuse to send their files")
      }
      return make(root, isWritable)
    })
  )
