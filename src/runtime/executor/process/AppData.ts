/** Links a volume into an app's private copy of its files, and finds the data that would be lost with that copy. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import * as Volume from "../../../platform/functions/protocol/Volume.ts"
import * as AppDirectory from "./AppDirectory.ts"
import * as LaunchFile from "./LaunchFile.ts"
import { VolumeFile } from "./VolumeFile.ts"

const disposable =
  /^(?:node_modules|site-packages|__pycache__|te?mp|caches?|logs?|\.(?!data$).*)$|\.(?:log|pid|lock|te?mp)\b|~$/
const database = /\.(?:db|sqlite3?|duckdb|rdb|ldb|nedb)$|(?:^|\/)(?:db|database|data)\.json$/
const uploads = /^(?:.*?\/)??(?:uploads?|media|storage|\.?data|attachments)(?=\/)/
const code = "**/*.{js,mjs,cjs,ts,py,php,rb,html}"
const maxEntries = 20_000
const maxFound = 5
const [minPauseMs, maxPauseMs] = [500, 30_000]

export interface Options {
  /** The private copy. */
  readonly root: string
  /** The deployed files. */
  readonly source: string
  readonly volume?: Volume.Mount | undefined
  readonly warn: (text: string) => void
}

export class AppData {
  /** The volume's directories, which a sandbox must share. */
  readonly shared: Array<string> = []
  readonly #cwd: string
  readonly #deployed: string
  readonly #volumes: ReadonlyArray<string>
  readonly #files = new Map<string, VolumeFile>()
  readonly #closing = new AbortController()
  readonly #startedAt = Date.now()
  /** Before this time, only databases and uploads count as data, because a start script may build the app. */
  #readyAt = Infinity

  /** The caller must `close` the result. */
  constructor({ root, source, volume: { paths, root: stored } = { root: "", paths: [] }, warn }: Options) {
    const { cwd = "" } = LaunchFile.read(root)
    this.#cwd = Path.join(root, cwd)
    this.#deployed = Path.join(source, cwd)
    this.#volumes = paths
    const links = paths.map((path) => {
      const [link, directory] = [Path.join(this.#cwd, path), Path.join(stored, Volume.directoryOf(path))]
      if (!Fs.existsSync(directory)) throw new Error(`the volume has no directory for ${path}`)
      const target = Volume.isFile(path) ? Path.join(directory, Path.basename(path)) : directory
      Fs.mkdirSync(Path.dirname(link), { recursive: true })
      Fs.rmSync(link, { recursive: true, force: true })
      Fs.symlinkSync(target, link)
      this.shared.push(directory)
      return { path, link: Path.join(Fs.realpathSync(Path.dirname(link)), Path.basename(link)), target }
    })
    for (const each of links.filter(({ path }) => Volume.isFile(path))) {
      this.#files.set(each.path, new VolumeFile({ ...each, root: stored, warn }))
    }
  }

  /** Call this once the app is running. Resolves as soon as it has data outside its volume, or with no paths at `close`. */
  async awaitUnsaved(): Promise<ReadonlyArray<string>> {
    const { signal } = this.#closing
    this.#readyAt = Date.now()
    for (let pauseMs = minPauseMs; !signal.aborted; pauseMs = Math.min(maxPauseMs, 1.5 * pauseMs)) {
      const paths = await this.#findUnsaved()
      if (paths.length > 0 && !signal.aborted) return paths
      await sleep(pauseMs, undefined, { signal }).catch(() => {}) // It rejects at `close`.
    }
    return []
  }

  /** Saves the volume's files, and returns the paths of the data that is lost. The app must have exited. */
  async close(): Promise<ReadonlyArray<string>> {
    this.#closing.abort()
    await Promise.all(this.#files.values().map((file) => file.close()))
    return this.#findUnsaved()
  }

  async #findUnsaved(): Promise<ReadonlyArray<string>> {
    const [found, directories] = [new Set<string>(), [""]]
    let entries = 0
    const isDone = () => entries > maxEntries || found.size >= maxFound
    for (const directory of directories) {
      await AppDirectory.pin(Path.join(this.#cwd, directory), async (pinned) => {
        // The app may remove its files at any time.
        for (const entry of await Fs.promises.readdir(pinned, { withFileTypes: true }).catch(() => [])) {
          const path = Path.join(directory, entry.name)
          if (isDone()) return
          entries++
          if (disposable.test(entry.name) || this.#files.get(path)?.isUnsaved === false) continue
          if (entry.isDirectory()) directories.push(path)
          if (!entry.isFile() || found.values().some((each) => each.endsWith("/") && path.startsWith(each))) continue
          const stats = await Fs.promises.lstat(Path.join(pinned, entry.name)).catch(() => undefined)
          const file = path.replace(/-(?:wal|shm|journal)$/, "")
          const since = database.test(file) || uploads.test(file) ? this.#startedAt : this.#readyAt
          if (stats !== undefined && stats.mtimeMs >= since && stats.size > 0) found.add(await this.#keeperOf(file))
        }
      })
      if (isDone()) break
    }
    return [...found]
  }

  /** Returns the path that a volume needs in order to keep a file. */
  async #keeperOf(file: string): Promise<string> {
    // The app has replaced a volume's link with a file or directory.
    const replaced = this.#volumes.find((each) => `${file}/`.startsWith(`${each}/`))
    if (replaced !== undefined) return Volume.isFile(replaced) ? replaced : `${replaced}/`
    const directory = uploads.exec(file)?.[0] ?? Path.dirname(file)
    if (directory === "." || this.#volumes.some((each) => each.startsWith(`${directory}/`))) return file
    // Deploys never change a volume, so it must not take in the app's code.
    for await (const _ of Fs.promises.glob(code, { cwd: Path.join(this.#deployed, directory) })) return file
    return `${directory}/`
  }
}
