/** Reads a tree of files without following links, and copies SQLite databases consistently while they are in use. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as SystemError from "../../library/os/SystemError.ts"
import * as Volume from "../../platform/functions/protocol/Volume.ts"
import * as DatabaseCopy from "./DatabaseCopy.ts"

const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = Fs.constants
const { sidecars, sqliteSignature: signature } = Volume

/** Returns undefined if the file has been deleted in the meantime. */
const ifPresent = <A>(reading: Promise<A>): Promise<A | undefined> =>
  reading.catch((cause) => SystemError.codeOf(cause) === "ENOENT" ? undefined : Promise.reject(cause))

/** Lists `paths` and everything below them, parents first and in a stable order. */
export async function* list(
  root: string,
  paths: ReadonlyArray<string>
): AsyncGenerator<readonly [path: string, stats: Fs.Stats]> {
  const pending = paths.toSorted().reverse()
  for (let path = pending.pop(); path !== undefined; path = pending.pop()) {
    const stats = await ifPresent(Fs.promises.lstat(Path.join(root, path)))
    if (stats === undefined || !(stats.isFile() || stats.isDirectory() || stats.isSymbolicLink())) continue
    yield [path, stats]
    if (!stats.isDirectory()) continue
    const names = await ifPresent(Fs.promises.readdir(Path.join(root, path), { encoding: "buffer" })) ?? []
    for (const name of names.sort((a, b) => b.compare(a))) {
      if (!name.equals(Buffer.from(String(name)))) throw new Error(`the name of ${path}/${String(name)} is not UTF-8`)
      pending.push(`${path}/${String(name)}`)
    }
  }
}

async function* read(handle: Fs.promises.FileHandle): AsyncGenerator<Uint8Array> {
  for (let position = 0;; position += Volume.chunkBytes) {
    const { buffer, bytesRead } = await handle.read({ buffer: Buffer.allocUnsafe(Volume.chunkBytes), position })
    if (bytesRead > 0) yield buffer.subarray(0, bytesRead)
    if (bytesRead < Volume.chunkBytes) return
  }
}

/** Yields a file, and returns whether it was copied as a database. */
async function* readFile(file: string, header: Volume.Header, scratch?: string): AsyncGenerator<Volume.Item, boolean> {
  let handle = await ifPresent(Fs.promises.open(file, O_RDONLY | O_NOFOLLOW | O_NONBLOCK))
  if (handle === undefined) return false
  try {
    const { buffer } = await handle.read({ buffer: Buffer.alloc(signature.length), position: 0 })
    const copy = scratch !== undefined && String(buffer) === signature ? Path.join(scratch, "database") : undefined
    if (copy !== undefined) {
      await DatabaseCopy.write({ file, descriptor: handle.fd }, copy).catch((cause: Error) => {
        throw new Error(`cannot copy the database ${header.path}: ${cause.message}`, { cause })
      })
      await handle.close()
      handle = await Fs.promises.open(copy)
      Fs.rmSync(copy)
    }
    yield header
    yield* read(handle)
    return copy !== undefined
  } finally {
    await handle.close()
  }
}

/** Reads `paths` and everything below them. With a `scratch` directory, databases are copied through it, and their
 * journals are left out. Without one, nothing may be writing. */
export async function* walk(root: string, paths: ReadonlyArray<string>, scratch?: string): AsyncGenerator<Volume.Item> {
  const skipped = new Set<string>()
  for await (const [path, stats] of list(root, paths)) {
    const [file, header] = [Path.join(root, path), {
      path,
      mode: stats.mode & 0o777,
      mtimeMs: Math.floor(stats.mtimeMs)
    }]
    if (stats.isDirectory()) yield { ...header, kind: "directory" }
    else if (stats.isSymbolicLink()) {
      const target = await ifPresent(Fs.promises.readlink(file))
      if (target !== undefined) yield { ...header, kind: "link", target }
    } else if (!skipped.has(path) && (yield* readFile(file, { ...header, kind: "file" }, scratch))) {
      for (const suffix of sidecars) skipped.add(path + suffix)
    }
  }
}
