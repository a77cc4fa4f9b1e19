/** Gives each instance a private, writable copy of its app's files.
 *
 * Files are cloned if the file system supports it, and copied otherwise. They are not hard-linked, because an app could
 * then modify the shared cache. To keep copying out of cold starts, one spare copy of each recently used app is made in
 * advance. Copies are stored beside the cached apps, in a directory that the node clears at startup. Invariants: M5. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setImmediate as nextTurn } from "node:timers/promises"
import * as LaunchFile from "./LaunchFile.ts"

const MaxSpares = 16
const SweepMs = 60_000
/** Synchronous copying is several times faster, but must yield this often to avoid stalling proxied calls. */
const TurnMs = 4
const MaxSyncBytes = 1024 * 1024

const copyFiles = async (source: string, target: string): Promise<void> => {
  let yieldedAt = performance.now()
  const directories = [""]
  for (const directory of directories) {
    Fs.mkdirSync(Path.join(target, directory))
    for (const name of Fs.readdirSync(Path.join(source, directory))) {
      const path = Path.join(directory, name)
      const [from, to] = [Path.join(source, path), Path.join(target, path)]
      const stats = Fs.lstatSync(from)
      if (stats.isDirectory()) directories.push(path)
      if (!stats.isFile()) continue
      if (stats.size > MaxSyncBytes) await Fs.promises.copyFile(from, to, Fs.constants.COPYFILE_FICLONE)
      else Fs.copyFileSync(from, to, Fs.constants.COPYFILE_FICLONE)
      Fs.chmodSync(to, stats.mode | 0o200)
      // File servers derive ETags from the modification time, so it must not differ between instances.
      Fs.utimesSync(to, stats.atime, stats.mtime)
      if (performance.now() - yieldedAt < TurnMs) continue
      await nextTurn()
      yieldedAt = performance.now()
    }
  }
}

export const remove = (root: string): Promise<void> =>
  Fs.promises.rm(Path.dirname(root), { recursive: true, force: true, maxRetries: 2 }).catch(() => {})

const create = async (source: string): Promise<string> => {
  const { cwd = "", directories = [], links = {} } = LaunchFile.read(source)
  const parent = Fs.realpathSync(Fs.mkdtempSync(Path.join(Path.dirname(source), ".work-")))
  const root = Path.join(parent, "app")
  try {
    // Node.js searches parent directories for a package.json. This empty one prevents an unrelated package.json from
    // determining the app's module type.
    Fs.writeFileSync(Path.join(parent, "package.json"), "{}")
    await copyFiles(source, root)
    for (const path of [cwd, ...directories, ...Object.keys(links).map((link) => Path.dirname(link))]) {
      Fs.mkdirSync(Path.join(root, path), { recursive: true })
    }
    for (const [link, target] of Object.entries(links)) Fs.symlinkSync(Path.join(root, target), Path.join(root, link))
    return root
  } catch (error) {
    await remove(root)
    throw error
  }
}

export class WorkDirectories {
  /** Spare copies by source directory, oldest first. A copy that failed resolves to undefined. */
  readonly #spares = new Map<string, Promise<string | undefined>>()
  #sweeper: NodeJS.Timeout | undefined
  #isClosed = false

  /** Returns an unused copy of `source`, which the caller must `remove`. */
  async take(source: string): Promise<string> {
    const root = await this.#takeSpare(source)
    return root !== undefined && Fs.existsSync(root) ? root : create(source)
  }

  /** Makes a spare copy, which is kept until `source` leaves the cache. */
  prepare(source: string): void {
    if (this.#isClosed || this.#spares.has(source)) return
    const [oldest] = this.#spares.keys()
    if (oldest !== undefined && this.#spares.size >= MaxSpares) void this.#discard(oldest)
    this.#spares.set(source, create(source).catch(() => undefined))
    this.#sweeper ??= setInterval(() => this.#sweep(), SweepMs)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    clearInterval(this.#sweeper)
    await Promise.all([...this.#spares.keys()].map((source) => this.#discard(source)))
  }

  #takeSpare(source: string): Promise<string | undefined> | undefined {
    const spare = this.#spares.get(source)
    this.#spares.delete(source)
    return spare
  }

  async #discard(source: string): Promise<void> {
    const root = await this.#takeSpare(source)
    if (root !== undefined) await remove(root)
  }

  #sweep(): void {
    for (const source of this.#spares.keys()) if (!Fs.existsSync(source)) void this.#discard(source)
    if (this.#spares.size > 0) return
    clearInterval(this.#sweeper)
    this.#sweeper = undefined
  }
}
