/** Gives each instance a private, writable copy of its app's files.
 *
 * Files are copied rather than hard-linked, because an app could otherwise modify the shared cache. To keep copying out
 * of cold starts, each recently used function has spare copies. The directory of an instance that has exited becomes a
 * spare, and a new version starts from a spare of an older one; see `WorkCopy`. Copies are stored beside the cached
 * apps, in a directory that the node clears at startup.
 *
 * Invariants: M5 (the spare copies are bounded). */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Directory from "../../../os/Directory.ts"
import * as LaunchFile from "./LaunchFile.ts"
import * as WorkCopy from "./WorkCopy.ts"

const MaxSpares = 32
const MaxSparesPerFunction = 2
const SweepMs = 60_000

interface Origin {
  readonly source: string
  /** The function's name. A copy is reused only for versions of the same function. */
  readonly name: string
}

interface Copy extends Origin {
  readonly root: string
  readonly prints: WorkCopy.Fingerprints
}

interface Spare extends Origin {
  /** Resolves to undefined if the copy failed. */
  readonly copy: Promise<Copy | undefined>
}

const remove = (root: string): Promise<void> => Directory.remove(Path.dirname(root)).catch(() => {})

/** Creates the directories and symlinks that the launch file in `root` lists. */
export const addLinks = (root: string): void => {
  const { cwd = "", directories = [], links = {} } = LaunchFile.read(root)
  for (const path of new Set([cwd, ...directories, ...Object.keys(links).map((link) => Path.dirname(link))])) {
    Fs.mkdirSync(Path.join(root, path), { recursive: true })
  }
  for (const [link, target] of Object.entries(links)) Fs.symlinkSync(Path.join(root, target), Path.join(root, link))
}

/** Makes a copy in a new directory, with the files of `used` if it is given. `used` is always removed. */
const create = async ({ name, source }: Origin, used?: Copy): Promise<Copy> => {
  let root: string | undefined
  try {
    const parent = Fs.realpathSync(Fs.mkdtempSync(Path.join(Path.dirname(source), "work-")))
    Fs.mkdirSync(root = Path.join(parent, "app"))
    // Node.js searches parent directories for a package.json. This empty one prevents an unrelated package.json from
    // determining the app's module type.
    Fs.writeFileSync(Path.join(parent, "package.json"), "{}")
    // The root itself is not reused, in case it is still the working directory of a process that has left its group.
    if (used !== undefined) {
      for (const entry of await Fs.promises.readdir(used.root)) {
        if (!used.prints.has(Path.sep + entry)) continue
        await Fs.promises.rename(Path.join(used.root, entry), Path.join(root, entry))
      }
    }
    const prints = await WorkCopy.update(source, root, used?.prints ?? new Map())
    addLinks(root)
    return { name, source, root, prints }
  } catch (error) {
    if (root !== undefined) await remove(root)
    // An app can leave its directory in a state that cannot be repaired, such as by making a directory read-only.
    if (used !== undefined) return await create({ name, source })
    throw error
  } finally {
    if (used !== undefined) await remove(used.root)
  }
}

export class WorkDirectories {
  /** Oldest first. */
  readonly #spares = new Set<Spare>()
  /** The copies that instances are using, by root. */
  readonly #taken = new Map<string, Copy>()
  #sweeper: NodeJS.Timeout | undefined
  #isClosed = false

  /** Returns an unused copy of `source`, which the caller must `release`. */
  async take(source: string, name: string): Promise<string> {
    const spares = this.#sparesOf(name)
    const spare = await this.#claim(spares.find((each) => each.source === source) ?? spares.at(-1))
    const isReady = spare?.source === source && Fs.existsSync(spare.root)
    const copy = isReady ? spare : await create({ name, source }, spare)
    this.#taken.set(copy.root, copy)
    return copy.root
  }

  /** Makes a spare copy, which is kept until `source` leaves the cache. */
  prepare(source: string, name: string): void {
    const spares = this.#sparesOf(name)
    if (this.#isClosed || spares.some((spare) => spare.source === source)) return
    const running = new Set(this.#taken.values().map((copy) => copy.source))
    const unused = spares.find((spare) => !running.has(spare.source))
    const used = this.#claim(unused ?? (spares.length >= MaxSparesPerFunction ? spares[0] : undefined))
    void this.#keep({ name, source }, used.then((copy) => create({ name, source }, copy)))
  }

  /** Removes a copy, and may turn its unchanged files into a spare. Every process that used it must have exited. */
  async release(root: string): Promise<void> {
    const copy = this.#taken.get(root)
    this.#taken.delete(root)
    if (copy === undefined || this.#isClosed || this.#sparesOf(copy.name).length >= MaxSparesPerFunction) {
      return remove(root)
    }
    await this.#keep(copy, create(copy, copy))
  }

  async close(): Promise<void> {
    this.#isClosed = true
    clearInterval(this.#sweeper)
    await Promise.all([...this.#spares].map((spare) => this.#discard(spare)))
  }

  #sparesOf(name: string): ReadonlyArray<Spare> {
    return [...this.#spares].filter((spare) => spare.name === name)
  }

  #keep({ name, source }: Origin, making: Promise<Copy>): Promise<unknown> {
    const [oldest] = this.#spares
    if (oldest !== undefined && this.#spares.size >= MaxSpares) void this.#discard(oldest)
    // If the copy fails, `take` tries again and reports the error.
    const copy = making.catch(() => undefined)
    this.#spares.add({ name, source, copy })
    this.#sweeper ??= setInterval(() => this.#sweep(), SweepMs)
    return copy
  }

  async #claim(spare: Spare | undefined): Promise<Copy | undefined> {
    if (spare !== undefined) this.#spares.delete(spare)
    return spare?.copy
  }

  async #discard(spare: Spare): Promise<void> {
    const copy = await this.#claim(spare)
    if (copy !== undefined) await remove(copy.root)
  }

  #sweep(): void {
    for (const spare of this.#spares) if (!Fs.existsSync(spare.source)) void this.#discard(spare)
    if (this.#spares.size > 0) return
    clearInterval(this.#sweeper)
    this.#sweeper = undefined
  }
}
