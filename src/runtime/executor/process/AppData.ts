/** Links a volume into an app's private copy of its files, and finds the data that would be lost with that copy. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import type { DataFilter } from "../../../contract/protocol/Executor.ts"
import * as Volume from "../../../contract/protocol/Volume.ts"
import * as UnsavedData from "../../../contract/UnsavedData.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as AppDirectory from "./AppDirectory.ts"
import * as Bequest from "./Bequest.ts"
import * as CommandLine from "./CommandLine.ts"
import * as LaunchFile from "./LaunchFile.ts"
import * as Rescue from "./Rescue.ts"
import { VolumeFile } from "./VolumeFile.ts"
import * as VolumeUsers from "./VolumeUsers.ts"

const disposable =
  /^(?:node_modules|site-packages|__pycache__|caches?|logs?)$|\.(?:log|pid|lock|te?mp)(?:$|\.gz$|\b.*\d)|~$/
/** Only databases count in a framework's build, in a temporary directory, and in the visible part of a sandbox's home,
 * which is also its `/tmp`. */
const scratch = /(?:^|\/)(?:te?mp|\.(?:next|nuxt|output|svelte-kit|astro|vite|turbo|vercel|netlify))(?:\/|$)|^~\/(?!\.)/
const hiddenCaches = /^\.(?:git|venv|shoal-.*|.*cache)$/
const database = /\.(?:db|sqlite3?|duckdb|rdb|ldb|nedb)$|(?:^|\/)(?:db|database|data)\.json$/
const sqliteHeader = Buffer.from("SQLite format 3\0")
const uploads = /^(?:.*?\/)??(?:uploads?|media|storage|\.?data|attachments)(?=\/)/
const code = "**/*.{js,mjs,cjs,ts,py,php,rb,html,sql}"
/** The hidden entries of a home directory that tools fill by themselves. */
const homeCaches =
  /^\.(?:cache|npm|yarn|pnpm.*|bun|deno|cargo|rustup|gradle|m2|gunicorn|node-gyp|pki|wget-hsts|.*_history|X11.*|s\..*)$/
/** Programs keep their data in directories of their own under these. */
const homeParents = /^~(?:\/\.config|\/\.local(?:\/(?:share|state))?)?$/
const maxEntries = 20_000
const maxFound = 16
const minPauseMs = 500
const maxPauseMs = 30_000

export interface Options {
  /** The private copy. */
  readonly root: string
  /** The deployed files. */
  readonly source: string
  readonly volume?: Volume.Mount | undefined
  readonly warn: (text: string) => void
  readonly sandbox?: {
    /** The directory on the host that the app sees as `/tmp` and as its home. */
    readonly temporary: string | undefined
    readonly cgroup?: string | undefined
    readonly link: (target: string, path: string) => void
  } | undefined
}

type Environment = Readonly<Record<string, string | undefined>>

const isDisposable = (name: string): boolean =>
  name === "~" || homeCaches.test(name) || disposable.test(name) || hiddenCaches.test(name)

/** The app may remove the file at any time, or replace it with a link or a pipe. */
const isSqlite = async (path: string): Promise<boolean> => {
  const { O_NOFOLLOW, O_NONBLOCK } = Fs.constants
  await using file = await Fs.promises.open(path, O_NOFOLLOW | O_NONBLOCK).catch(() => undefined)
  const read = await file?.read(Buffer.alloc(sqliteHeader.length)).catch(() => undefined)
  return read?.buffer.equals(sqliteHeader) === true
}

/** Visits hidden and temporary directories last, so that they cannot use up the search's budget. Both lists may grow meanwhile. */
function* inOrder(plain: ReadonlyArray<string>, postponed: ReadonlyArray<string>): Generator<string> {
  yield* plain
  yield* postponed
}

export class AppData {
  /** The paths that a sandbox must share. This is one directory, so that files can be renamed from one path to another. */
  readonly shared: Array<string> = []
  readonly #cwd: string
  readonly #deployed: string
  readonly #volumes: ReadonlyArray<string>
  /** The paths that the app has declared as disposable. */
  readonly #disposable: ReadonlyArray<string>
  readonly #options: Options
  readonly #untrack: Array<() => void> = []
  readonly #files = new Map<string, VolumeFile>()
  readonly #closing = new AbortController()
  readonly #startedAt = Date.now()
  /** Before this time, only databases and uploads count as data, because a start script may build the app. */
  #readyAt = Infinity

  /** The caller must `close` the result. */
  constructor(options: Options) {
    const { root, source, volume: { paths, root: stored } = { root: "", paths: [] }, warn } = this.#options = options
    const { cwd = "", disposable: declared = [] } = LaunchFile.read(root)
    this.#disposable = declared
    this.#cwd = Path.join(root, cwd)
    this.#deployed = Path.join(source, cwd)
    this.#volumes = paths.map(Volume.placeOf)
    const links = paths.map((path) => {
      const link = Path.join(this.#cwd, Volume.placeOf(path))
      const directory = Path.join(stored, Volume.directoryOf(path))
      if (!Fs.existsSync(directory)) throw new Error(`the volume has no directory for ${path}`)
      const target = Volume.isFile(path) ? Path.join(directory, Path.basename(link)) : directory
      Fs.mkdirSync(Path.dirname(link), { recursive: true })
      Fs.rmSync(link, { recursive: true, force: true })
      Fs.symlinkSync(target, link)
      return { path, link: Path.join(Fs.realpathSync(Path.dirname(link)), Path.basename(link)), target }
    })
    for (const each of links.filter(({ path }) => Volume.isFile(path))) {
      const path = Volume.placeOf(each.path)
      this.#files.set(path, new VolumeFile({ ...each, path, root: stored, warn }))
    }
    if (paths.length === 0) return
    this.shared.push(stored)
    this.#linkPackages(Path.join(Path.dirname(stored), "node_modules"))
  }

  /** Node.js looks for packages above a file's real path, so code in a volume needs a link to the app's. */
  #linkPackages(link: string): void {
    const { sandbox, warn } = this.#options
    if (!Fs.existsSync(Path.join(this.#deployed, "node_modules"))) return
    if (sandbox !== undefined) return sandbox.link(Path.join(this.#cwd, "node_modules"), link)
    try {
      // All volumes share this link, and it leads each app to its own packages.
      if (process.platform === "linux") Fs.symlinkSync("/proc/self/cwd/node_modules", link)
    } catch (cause) {
      if (SystemError.codeOf(cause) !== "EEXIST") warn(`code in the volume cannot import packages: ${String(cause)}`)
    }
  }

  /** Adds the variables that the volume needs. If it has a path under `~`, that directory becomes the app's home. */
  environment(env: Environment): Environment {
    if (this.#volumes.length === 0) return env
    const { root, sandbox, warn } = this.#options
    const modules = [env["NODE_PATH"], ...new Set([this.#cwd, root].map((each) => Path.join(each, "node_modules")))]
    const extended = { ...env, NODE_PATH: modules.filter(Boolean).join(":") }
    const own = CommandLine.homeOr(root)
    const kept = this.#volumes.filter((path) => /^~(?:\/|$)/.test(path))
    if (kept.length === 0 || (env["HOME"] ?? own) !== own) return extended
    // An app without a sandbox may already have such data in the home directory of the node's user.
    const old = sandbox || own === root
      ? undefined
      : kept.find((path) => path !== "~" && Fs.existsSync(own + path.slice(1)))
    if (old === undefined) return { ...extended, HOME: Path.join(this.#cwd, "~") }
    warn(`the volume does not keep ${old}, because the app uses ${own + old.slice(1)}. Import that, and then rename it`)
    return extended
  }

  /** Lets snapshots pause a process group that uses the volume. */
  track(leader: number): void {
    const { sandbox, volume, warn } = this.#options
    try {
      if (volume !== undefined) this.#untrack.push(VolumeUsers.add(volume.root, leader, sandbox?.cgroup))
    } catch (cause) {
      warn(`snapshots cannot pause this process: ${String(cause)}`)
    }
  }

  /** Call this once the app is running. Resolves as soon as it has data outside its volume, or with no paths at `close`. */
  async awaitUnsaved(): Promise<ReadonlyArray<string>> {
    const { signal } = this.#closing
    this.#readyAt = Date.now()
    for (let pauseMs = minPauseMs; !signal.aborted; pauseMs = Math.min(maxPauseMs, 1.5 * pauseMs)) {
      const paths = await this.findUnsaved()
      if (paths.length > 0 && !signal.aborted) return paths
      await sleep(pauseMs, undefined, { signal }).catch(() => {}) // It rejects at `close`.
    }
    return []
  }

  /** Copies the app's files to new paths of its volume. The app must have exited. */
  bequeath(volume: Volume.Mount): Promise<void> {
    return Bequest.deliver(volume, {
      locate: (path) => this.#locate(path),
      deployed: this.#options.sandbox === undefined ? this.#deployed : undefined
    })
  }

  /** Copies paths of the app to a new directory under `root`. The app must have exited. */
  rescue(root: string, name: string, paths: ReadonlyArray<string>): Promise<void> {
    return Rescue.save({ root, name, paths, locate: (path) => this.#locate(path) })
  }

  /** Saves the volume's files, and returns the paths of the data that is lost. The app must have exited. */
  async close(bequeathed: ReadonlyArray<string> = []): Promise<ReadonlyArray<string>> {
    this.#closing.abort()
    await Promise.all(this.#files.values().map((file) => file.close()))
    for (const untrack of this.#untrack.splice(0)) untrack()
    return this.findUnsaved({ except: bequeathed.map(Volume.placeOf) })
  }

  /** Returns the place on the host of a directory of the app, or of its home if the path starts with `~`. */
  #locate(path: string): string {
    const { temporary } = this.#options.sandbox ?? {}
    const isHome = temporary !== undefined && !this.#volumes.some((each) => /^~(?:\/|$)/.test(each))
    return isHome && /^~(?:\/|$)/.test(path) ? Path.join(temporary, path.slice(1)) : Path.join(this.#cwd, path)
  }

  /** Returns the paths that a volume needs in order to keep what the app has written so far. */
  async findUnsaved({ except = [], onlyDatabases = false }: DataFilter = {}): Promise<ReadonlyArray<string>> {
    const found = new Set<string>()
    const directories = ["", "~"]
    const postponed: Array<string> = []
    const ignored = [...this.#disposable, ...except]
    let entries = 0
    const isDone = () => entries > maxEntries || found.size >= maxFound
    for (const directory of inOrder(directories, postponed)) {
      await AppDirectory.pin(this.#locate(directory), async (pinned) => {
        // The app may remove its files at any time.
        for (const entry of await Fs.promises.readdir(pinned, { withFileTypes: true }).catch(() => [])) {
          const path = Path.join(directory, entry.name)
          if (isDone()) return
          entries++
          if (isDisposable(entry.name) || this.#files.get(path)?.isUnsaved === false) continue
          const file = path.replace(/-(?:wal|shm|journal)$/, "")
          if (UnsavedData.isDisposable(ignored, file)) continue
          if (entry.isDirectory()) (/(?:^|\/)\./.test(path) || scratch.test(path) ? postponed : directories).push(path)
          if (!entry.isFile() || found.values().some((each) => each.endsWith("/") && path.startsWith(each))) continue
          const stats = await Fs.promises.lstat(Path.join(pinned, entry.name)).catch(() => undefined)
          if (stats === undefined || stats.size === 0 || stats.mtimeMs < this.#startedAt) continue

          const isDatabase = database.test(file) || await isSqlite(Path.join(pinned, Path.basename(file)))
          const isData = !onlyDatabases && !scratch.test(path) && (uploads.test(file) || stats.mtimeMs >= this.#readyAt)
          if (isDatabase || isData) found.add(await this.#keeperOf(file))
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
    if (file.startsWith("~/")) {
      let keeper = file
      while (!homeParents.test(Path.dirname(keeper))) keeper = Path.dirname(keeper)
      return keeper === file ? file : `${keeper}/`
    }
    const directory = uploads.exec(file)?.[0] ?? /^\.[^/]+(?=\/)/.exec(file)?.[0] ?? Path.dirname(file)
    if (directory === "." || this.#volumes.some((each) => each.startsWith(`${directory}/`))) return file
    // Deploys never change a volume, so it must not take in deployed files, except for the initial data.
    const pattern = uploads.test(file) ? code : "**/*"
    const cwd = Path.join(this.#deployed, directory)
    for await (const entry of Fs.promises.glob(pattern, { cwd, withFileTypes: true })) {
      if (!entry.isDirectory() && !database.test(entry.name.replace(/-(?:wal|shm|journal)$/, ""))) return file
    }
    return `${directory}/`
  }
}
