/** Stores the compiled code of large bundles, so that later starts need not parse them.
 *
 * No instance can reach these files. An instance receives its entry with its `StartHead`, and may send a new one only
 * before it is ready, and so before any caller could have subverted it. An entry goes only to instances of the same
 * function and version. The instance detects a damaged or outdated entry, and replaces it.
 *
 * Invariants: F2 (a function cannot affect another one through the cache), M5 (each entry and their total size are
 * bounded). */
import { createHash } from "node:crypto"
import { existsSync } from "node:fs"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as Clock from "../../../os/Clock.ts"
import * as Control from "../channel/Control.ts"

/** A smaller bundle is parsed in less time than it takes to use the cache. */
const minBundleBytes = 128 * 1024
const defaultMaxBytes = 256 * 1024 * 1024

type Key = Pick<Executor.StartSpec, "bundlePath" | "name" | "version">
type Version = Omit<Key, "bundlePath">

export class CompileCache {
  readonly #directory: string
  readonly #maxBytes: number
  /** Entries are saved one at a time. */
  #saving: Promise<unknown> = Promise.resolve()

  constructor(directory: string, maxBytes = defaultMaxBytes) {
    this.#directory = directory
    this.#maxBytes = maxBytes
  }

  /** Resolves to undefined if the bundle is not worth caching, and to no bytes if it has no usable entry. */
  async read(key: Key): Promise<Uint8Array | undefined> {
    if (await sizeOf(key.bundlePath) < minBundleBytes) return undefined
    const path = this.#pathOf(key)
    const now = Math.floor(Clock.fileTime() / 1000)
    if (await sizeOf(path) > Control.MaxCompiledBytes) return new Uint8Array()
    return Fs.utimes(path, now, now).then(() => Fs.readFile(path)).catch(() => new Uint8Array())
  }

  /** Saves an entry, and removes the least recently used ones that no longer fit. */
  write(key: Key, entry: Uint8Array): Promise<void> {
    return this.#enqueue(() => this.#save(this.#pathOf(key), entry))
  }

  /** Deletes the entries of all other versions, because compiled code contains the strings of its source. */
  retain(versions: ReadonlyArray<Version>): Promise<void> {
    return this.#enqueue(async () => {
      const unwanted = new Set(existsSync(this.#directory) ? await this.#list() : [])
      for (const version of versions) if (unwanted.size > 0) unwanted.delete(this.#pathOf(version))
      for (const path of unwanted) await Fs.rm(path, { force: true })
    })
  }

  async #list(): Promise<ReadonlyArray<string>> {
    const names = await Fs.readdir(this.#directory)
    return names.filter((name) => /^[\da-f]{64}$/.test(name)).map((name) => Path.join(this.#directory, name))
  }

  #enqueue(change: () => Promise<void>): Promise<void> {
    const saved = this.#saving.then(change)
    this.#saving = saved.catch(() => {}) // The caller reports it.
    return saved
  }

  /** Resolves once the pending entries are saved. */
  async flush(): Promise<void> {
    await this.#saving
  }

  #pathOf({ name, version }: Version): string {
    return Path.join(this.#directory, createHash("sha256").update(JSON.stringify([name, version])).digest("hex"))
  }

  async #save(path: string, entry: Uint8Array): Promise<void> {
    await Fs.mkdir(this.#directory, { recursive: true, mode: 0o700 })
    // The node's data needs the last of a disk more than the cache does.
    const { bavail, bsize } = await Fs.statfs(this.#directory)
    if (bavail * bsize < 2 * this.#maxBytes) return
    await Fs.writeFile(path, entry, { mode: 0o600 })
    const files = await Promise.all((await this.#list()).map(async (path) => ({ path, stats: await Fs.stat(path) })))
    let bytes = 0
    for (const { path, stats } of files.sort((a, b) => b.stats.mtimeMs - a.stats.mtimeMs)) {
      bytes += stats.size
      if (bytes > this.#maxBytes) await Fs.rm(path, { force: true })
    }
  }
}

const sizeOf = (path: string): Promise<number> => Fs.stat(path).then(({ size }) => size, () => 0)
