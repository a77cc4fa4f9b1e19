/** Keeps a single file in a volume even if the app replaces it.
 *
 * Many programs save a file by renaming a new one over it, which removes the link to the volume. Restoring the link could
 * overwrite the app's next save, so each new file is put into the volume instead. */
import { randomUUID } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Volume from "../../../contract/protocol/Volume.ts"
import * as DataDirectory from "../../../os/DataDirectory.ts"
import * as AppDirectory from "./AppDirectory.ts"

const { O_NOFOLLOW, O_NONBLOCK } = Fs.constants
/** Covers the changes that the file system does not announce. */
const PollMs = 1000

export interface Options {
  /** The volume's directory. */
  readonly root: string
  /** The path in the project. */
  readonly path: string
  readonly link: string
  readonly target: string
  readonly warn: (text: string) => void
}

const statsOf = (path: string) => Fs.promises.lstat(path).catch(() => undefined)

export class VolumeFile {
  /** Whether the app has a file that the volume could not take. */
  isUnsaved = false
  readonly #options: Options
  readonly #timer = setInterval(() => this.#check(), PollMs)
  #watcher: Fs.FSWatcher | undefined
  #checks = Promise.resolve()
  #isQueued = false
  #isClosed = false
  #hasWarned = false
  /** Identifies the app's file at the last save, and the volume's file after it. */
  #saved: { readonly print: string; readonly ino: number } | undefined

  constructor(options: Options) {
    this.#options = options
    const onChange = (_: string, name: string | null) => name === Path.basename(options.link) && this.#check()
    try {
      this.#watcher = Fs.watch(Path.dirname(options.link), onChange).on("error", () => {})
    } catch {
      // The machine has run out of watches, so only the timer notices a new file.
    }
  }

  /** Saves the file one last time. The app must have exited. */
  async close(): Promise<void> {
    clearInterval(this.#timer)
    this.#watcher?.close()
    this.#isClosed = true
    this.#check()
    await this.#checks
  }

  #check(): void {
    if (this.#isQueued) return
    this.#isQueued = true
    const { link, path, warn } = this.#options
    this.#checks = this.#checks.then(async () => {
      this.#isQueued = false
      await AppDirectory.pin(Path.dirname(link), (parent) => this.#save(Path.join(parent, Path.basename(link))))
      this.isUnsaved = false
    }).catch((error: Error) => {
      if (!this.isUnsaved) warn(`cannot save ${path} in the volume: ${error.message}`)
      this.isUnsaved = true
    })
  }

  /** Whether the app still has the volume's file under another name, as it does after rotating a log. */
  async #isRenamed(directory: string, stored: Fs.Stats): Promise<boolean> {
    for (const entry of await Fs.promises.readdir(directory, { withFileTypes: true })) {
      const path = Path.join(directory, entry.name)
      if (entry.isSymbolicLink() && await Fs.promises.readlink(path).catch(() => "") === this.#options.target) {
        return true
      }
      if (entry.isFile() && stored.nlink > 1 && (await statsOf(path))?.ino === stored.ino) return true
    }
    return false
  }

  async #save(file: string): Promise<void> {
    const { path, root, target, warn } = this.#options
    const own = await statsOf(file)
    const stored = await statsOf(target)
    const isMissing = own === undefined && stored !== undefined && this.#isClosed
    if (isMissing) warn(`the app deleted ${path}, but the volume still has it. To delete files, keep their directory`)
    // An empty file is about to be written, and may become a database.
    if (own?.isFile() !== true || (own.size === 0 && !this.#isClosed)) return
    const print = `${own.ino} ${own.size} ${own.mtimeMs}`
    if (print === this.#saved?.print || (own.dev === stored?.dev && own.ino === stored.ino)) return
    const temporary = `${root}.${randomUUID()}`
    try {
      await duplicate(file, temporary)
      const { ino } = await Fs.promises.lstat(temporary)
      const isRenamed = stored !== undefined && await this.#isRenamed(Path.dirname(file), stored)
      // The app can replace the volume's directories with links.
      const expected = Path.join(await Fs.promises.realpath(root), Path.relative(root, Path.dirname(target)))
      const isSaved = await AppDirectory.pin(expected, async (directory) => {
        const place = Path.join(directory, Path.basename(target))
        if (isRenamed) await keepPrevious(place)
        await Fs.promises.rename(temporary, place)
        return DataDirectory.sync(directory).then(() => true)
      })
      if (isSaved === undefined) throw new Error("its directory in the volume is missing")
      if (isRenamed && !this.#hasWarned) {
        this.#hasWarned = true
        const keptAs = path + Volume.renamedSuffix
        warn(
          `the app renamed ${path}, and the volume keeps only the latest such copy, as ${keptAs}. ` +
            "To keep them all, put the file in a directory"
        )
      }
      if (this.#saved !== undefined && this.#saved.ino !== stored?.ino) {
        warn(`overwrote ${path}, which another process had replaced. To share the file, keep it in a directory`)
      }
      this.#saved = { print, ino }
    } finally {
      await Fs.promises.rm(temporary, { force: true })
    }
  }
}

const keepPrevious = async (file: string): Promise<void> => {
  await Fs.promises.rm(file + Volume.renamedSuffix, { force: true })
  await Fs.promises.link(file, file + Volume.renamedSuffix)
}

/** Prefers a hard link, through which the volume also receives later writes to the same file. */
const duplicate = async (file: string, copy: string): Promise<void> => {
  const isLinked = await Fs.promises.link(file, copy).then(() => true, () => false)
  const handle = await Fs.promises.open(isLinked ? copy : file, O_NOFOLLOW | O_NONBLOCK)
  try {
    const { buffer } = await handle.read({ buffer: Buffer.alloc(Volume.sqliteSignature.length), position: 0 })
    if (String(buffer) === Volume.sqliteSignature) {
      throw new Error("the app replaced the link with a SQLite database, whose journal would stay outside")
    }
    if (isLinked) await handle.sync()
    else await Fs.promises.writeFile(copy, handle.createReadStream({ autoClose: false }), { mode: 0o600, flush: true })
  } finally {
    await handle.close()
  }
}
