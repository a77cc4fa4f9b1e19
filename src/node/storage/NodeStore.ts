/** Implements `Store` on the file system. Writes are uninterruptible and synced to disk, and files are replaced
 * atomically. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Crypto from "node:crypto"
import * as SyncFs from "node:fs"
import * as Fs from "node:fs/promises"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { check, isPath, maxFileBytes, type Read, Store, StoreError } from "../../library/cluster/Store.ts"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as DirectoryLock from "../../os/DirectoryLock.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as DataSlots from "../../platform/upgrade/drivers/DataSlots.ts"
import * as DataVersion from "./DataVersion.ts"

const suffix = ".tmp"
const maxListed = 1_000_000

const reasons: Readonly<Record<string, StoreError["reason"]>> = {
  ENOSPC: "Full",
  EDQUOT: "Full",
  EACCES: "Permission",
  EPERM: "Permission",
  EROFS: "Permission"
}

const attempt = <A>(
  operation: StoreError["operation"],
  path: string,
  root: string,
  run: () => Promise<A>
): Effect.Effect<A, StoreError> =>
  Effect.uninterruptible(Effect.tryPromise({
    try: run,
    catch: (cause) => {
      const reason = cause instanceof RangeError ? "TooLarge" : reasons[SystemError.codeOf(cause) ?? ""] ?? "Unknown"
      return new StoreError({ operation, path, reason, detail: SystemError.explainFile(cause, root) })
    }
  }))

const isMissing = (cause: unknown): boolean => /^(ENOENT|ENOTDIR)$/.test(SystemError.codeOf(cause) ?? "")

const walk = async (root: string, folder: string, prefix: string, found: Array<string>): Promise<void> => {
  for (const entry of await Fs.readdir(Path.join(root, folder), { withFileTypes: true })) {
    const path = folder === "" ? entry.name : `${folder}/${entry.name}`
    if (entry.name.startsWith(".")) continue
    if (entry.isDirectory()) {
      const inside = `${path}/`
      if (inside.startsWith(prefix) || prefix.startsWith(inside)) await walk(root, path, prefix, found)
    } else if (path.startsWith(prefix) && found.length < maxListed) found.push(path)
  }
}

/** The directories that apps write to, the data directory of another node during an upgrade, and the releases. */
const foreign = new Set(["folders", "folders.old", "volumes/data", "next", "programs"])

const holdsState = (path: string): boolean =>
  [...DataSlots.state, "jobs", "logs", "volumes"].some((folder) => `${path}/`.startsWith(`${folder}/`))

/** Deletes the temporary files of interrupted writes. Fails only if the node's own state is inaccessible, because the
 * data directory may also hold `lost+found`, an operator's files, or an app's home or temporary directory. */
const clean = async (root: string, folder = ""): Promise<void> => {
  for (const entry of await Fs.readdir(Path.join(root, folder), { withFileTypes: true })) {
    const path = Path.posix.join(folder, entry.name)
    if (foreign.has(path)) continue
    if (entry.isDirectory()) {
      await clean(root, path).catch((cause: unknown) => holdsState(path) ? Promise.reject(cause) : undefined)
    } else if (entry.name.startsWith(".") && entry.name.endsWith(suffix)) {
      await Fs.rm(Path.join(root, path), { force: true })
    }
  }
}

/** Runs `write`. If that fails because the directory is missing, creates the directory and tries again. The directory
 * almost always exists, so checking first would be wasted work. */
const withDirectory = async <A>(folder: string, write: () => Promise<A>): Promise<A> => {
  try {
    return await write()
  } catch (cause) {
    if (!isMissing(cause)) throw cause
    await DataDirectory.make(folder)
    return write()
  }
}

const appendFile = async (file: string, bytes: Uint8Array): Promise<void> => {
  const folder = Path.dirname(file)
  const size = await Fs.stat(file).then((found) => found.size, () => undefined)
  if ((size ?? 0) + bytes.length > maxFileBytes) throw tooLarge()
  const handle = await withDirectory(folder, () => Fs.open(file, "a", 0o600))
  try {
    await handle.writeFile(bytes)
    await handle.sync()
  } finally {
    await handle.close()
  }
  if (size === undefined) await DataDirectory.sync(folder)
}

const tooLarge = (): RangeError => new RangeError(`the file exceeds the limit of ${maxFileBytes} bytes`)

const readBounded = async (file: string): Promise<Option.Option<Uint8Array>> => {
  try {
    const { size } = await Fs.stat(file)
    if (size > maxFileBytes) throw tooLarge()
    const { buffer, byteOffset, length } = await Fs.readFile(file)
    const bytes = new Uint8Array(buffer, byteOffset, length)
    // A view of a larger buffer would keep all of that alive.
    return Option.some(length === buffer.byteLength ? bytes : bytes.slice())
  } catch (cause) {
    if (isMissing(cause)) return Option.none()
    throw cause
  }
}

/** Files below this size are read synchronously. Reading larger files that way would block the event loop. */
const smallBytes = 64 * 1024
const small = Buffer.alloc(smallBytes)

const peekBytes = 256

/** Reads up to `limit` bytes. Returns undefined if that makes `smallBytes`, or the file cannot be read. */
const readSmall = (file: string, limit = smallBytes): Uint8Array | undefined => {
  try {
    const descriptor = SyncFs.openSync(file, "r")
    try {
      const size = SyncFs.readSync(descriptor, small, 0, limit, 0)
      return size < smallBytes ? new Uint8Array(small.subarray(0, size)) : undefined
    } finally {
      SyncFs.closeSync(descriptor)
    }
  } catch {
    return undefined
  }
}

const moveFile = async (from: string, to: string): Promise<void> => {
  const before = Path.dirname(from)
  const after = Path.dirname(to)
  try {
    await Fs.access(from)
    await DataDirectory.make(after)
    await Fs.rename(from, to)
  } catch (cause) {
    if (isMissing(cause)) return
    throw cause
  }
  await DataDirectory.sync(after)
  if (before !== after) await DataDirectory.sync(before)
}

const removeFile = async (file: string): Promise<void> => {
  try {
    await Fs.unlink(file)
    await DataDirectory.sync(Path.dirname(file))
  } catch (cause) {
    if (!isMissing(cause)) throw cause
  }
}

/** A store in a directory that the caller has locked. */
export const make = (root: string): Store["Service"] => {
  let temporaries = 0
  const at = (path: string): string => Path.join(root, path)
  const temporaryFor = (path: string): string =>
    Path.join(Path.dirname(at(path)), `.${Path.basename(path)}.${process.pid}.${temporaries++}${suffix}`)
  const read = (path: string) =>
    Effect.andThen(check("read", path), attempt("read", path, root, () => readBounded(at(path))))
  return Store.of({
    read,
    peek: (path) => isPath(path) ? readSmall(at(path), peekBytes) : undefined,
    readSome: (paths) =>
      Effect.forEach(paths, (path): Effect.Effect<Read> => {
        const bytes = isPath(path) ? readSmall(at(path)) : undefined
        return bytes === undefined ? Effect.result(read(path)) : Effect.succeed(Result.succeed(Option.some(bytes)))
      }),
    replace: (path, bytes) =>
      Effect.andThen(
        check("replace", path, bytes),
        attempt(
          "replace",
          path,
          root,
          () => withDirectory(Path.dirname(at(path)), () => DataDirectory.put(at(path), bytes, temporaryFor(path)))
        )
      ),
    append: (path, bytes) =>
      Effect.andThen(check("append", path, bytes), attempt("append", path, root, () => appendFile(at(path), bytes))),
    move: (from, to) =>
      Effect.andThen(
        Effect.andThen(check("move", from), check("move", to)),
        attempt("move", from, root, () => moveFile(at(from), at(to)))
      ),
    remove: (path) => Effect.andThen(check("remove", path), attempt("remove", path, root, () => removeFile(at(path)))),
    list: (prefix) =>
      attempt("list", prefix, root, async () => {
        const found: Array<string> = []
        await walk(root, "", prefix, found)
        return found.sort()
      }),
    location: at
  })
}

/** A store in a temporary directory that is created on the first write and deleted when the scope closes. */
export const temporary: Effect.Effect<Store["Service"], never, Scope.Scope> = Effect.acquireRelease(
  Effect.sync(() => Path.join(Os.tmpdir(), `shoal-spare-${Crypto.randomUUID()}`)),
  (root) => Effect.promise(() => Fs.rm(root, { recursive: true, force: true }))
).pipe(Effect.map(make))

/** Creates the directory if needed, locks it until the scope closes, and deletes temporary files left by a crash. */
export const layer = (options: {
  readonly dir: string
}): Layer.Layer<Store, StoreError | DirectoryLock.FolderLocked> =>
  Layer.effect(
    Store,
    Effect.gen(function*() {
      const root = Path.resolve(options.dir)
      const incompatibility = yield* Effect.promise(() => DataVersion.findIncompatibility(root))
      if (incompatibility !== undefined) {
        return yield* new StoreError({ operation: "read", path: root, reason: "Unknown", detail: incompatibility })
      }
      yield* attempt("create", root, root, () => DataDirectory.make(root))
      yield* DirectoryLock.acquire(root)
      yield* attempt("list", root, root, () => clean(root))
      return make(root)
    })
  )
