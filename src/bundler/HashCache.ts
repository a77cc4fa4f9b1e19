/** Remembers values that were computed from files, so that a redeploy does not have to read unchanged files.
 *
 * Each project has one file in the user's cache directory. The cache only saves time, so if it cannot be read or
 * written, the values are computed again. */
import { hash, randomUUID } from "node:crypto"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"

/** Increase this whenever a cached computation changes. */
const format = 1
const maxProjects = 32

const checksumLength = 64

/** Returns Shoal's part of the user's cache directory. */
export const cacheDirectory = (): string => {
  const configured = process.env["XDG_CACHE_HOME"] ?? ""
  return Path.join(Path.isAbsolute(configured) ? configured : Path.join(Os.homedir(), ".cache"), "shoal")
}

export class HashCache {
  readonly #project: string
  #known: Map<string, unknown> | undefined
  /** The entries to save. Entries that this deploy did not use are dropped. */
  readonly #used = new Map<string, unknown>()
  #hasChanged = false

  constructor(project: string) {
    this.#project = project
  }

  get #path(): string {
    return Path.join(cacheDirectory(), "hashes", hash("sha256", `${format} ${this.#project}`))
  }

  /** Returns the value for `key`, which must describe every input of `compute`. Without a key, nothing is cached. */
  get<A>(key: string | undefined, compute: () => A): A {
    if (key === undefined) return compute()
    const id = hash("sha256", key, "base64")
    const known = (this.#known ??= this.#load()).get(id) as A | undefined
    const value = known ?? compute()
    this.#hasChanged ||= known === undefined
    this.#used.set(id, value)
    return value
  }

  #load(): Map<string, unknown> {
    try {
      const text = Fs.readFileSync(this.#path, "utf8")
      const json = text.slice(checksumLength)
      return new Map(text.startsWith(hash("sha256", json)) ? JSON.parse(json) : [])
    } catch {
      return new Map()
    }
  }

  save(): void {
    if (!this.#hasChanged) return
    try {
      const directory = Path.dirname(this.#path)
      const json = JSON.stringify([...this.#used])
      Fs.mkdirSync(directory, { recursive: true, mode: 0o700 })
      const temporary = Path.join(directory, randomUUID())
      Fs.writeFileSync(temporary, hash("sha256", json) + json)
      Fs.renameSync(temporary, this.#path)
      const files = Fs.readdirSync(directory).map((name) => Path.join(directory, name))
        .map((path) => ({ path, at: Fs.statSync(path).mtimeMs })).sort((a, b) => b.at - a.at)
      for (const { path } of files.slice(maxProjects)) Fs.rmSync(path)
    } catch {
      // The home directory may be missing or read-only, as in many containers.
    }
  }
}
