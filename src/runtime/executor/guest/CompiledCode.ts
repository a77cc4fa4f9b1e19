/** Passes an entry of the node's `CompileCache` through Node's own compile cache, which verifies it against its
 * checksum, the source and the version of V8. An entry is the name of Node's cache file, followed by its contents. */
import * as Fs from "node:fs"
import * as Module from "node:module"
import * as Path from "node:path"
import * as Control from "../channel/Control.ts"

const nameLength = 8
const isName = (name: string): boolean => /^[\da-f]{8}$/.test(name)

/** The cache only saves time, so a function must also start on a full disk. */
const attempt = <A>(run: () => A): A | undefined => {
  try {
    return run()
  } catch {
    return undefined
  }
}

/** Returns the inode of the entry's file. */
const unpack = (directory: string, entry: Buffer): number | undefined => {
  const name = entry.toString("latin1", 0, nameLength)
  if (!isName(name)) return undefined
  Fs.writeFileSync(Path.join(directory, name), entry.subarray(nameLength))
  return Fs.statSync(Path.join(directory, name)).ino
}

/** The largest file belongs to the bundle. Node.js replaces it only if it was unusable. */
const pack = (directory: string, given: number | undefined): Buffer | undefined => {
  Module.flushCompileCache()
  const [largest] = Fs.readdirSync(directory).filter(isName)
    .map((name) => ({ name, stats: Fs.statSync(Path.join(directory, name)) }))
    .sort((a, b) => b.stats.size - a.stats.size)
  if (largest === undefined || largest.stats.ino === given) return undefined
  if (nameLength + largest.stats.size > Control.MaxCompiledBytes) return undefined
  return Buffer.concat([Buffer.from(largest.name), Fs.readFileSync(Path.join(directory, largest.name))])
}

/** Makes the next import use `entry`, which may be empty. Call the result after that import. It removes the `scratch`
 * directory, and returns a new entry if there is one. */
export const use = (scratch: string, entry: Buffer): () => Buffer | undefined => {
  const isEnabled = Module.enableCompileCache(scratch).status === Module.constants.compileCacheStatus.ENABLED
  const directory = isEnabled ? Module.getCompileCacheDir() : undefined
  const given = directory === undefined ? undefined : attempt(() => unpack(directory, entry))
  return () => {
    const fresh = directory === undefined ? undefined : attempt(() => pack(directory, given))
    attempt(() => Fs.rmSync(scratch, { recursive: true, force: true }))
    return fresh
  }
}
