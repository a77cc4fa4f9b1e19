/** A private temporary directory for worker sockets.
 *
 * It is recreated if the system cleans it up. Directories left by killed nodes are removed when the next node
 * starts. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as Directory from "../../../os/Directory.ts"
import * as SystemError from "../../../os/SystemError.ts"

/** The directory could not be created, so nothing was started. Retry after fixing TMPDIR. */
export class SocketDirectoryError extends Error {}

/** Socket paths are limited to about 104 bytes, and Shoal's directory and socket names take up to 40 of them. */
const maxBytes = 60

const ownerFile = "owner"
const abandonedAfterMs = 24 * 60 * 60 * 1000

/** Process IDs are only comparable within one PID namespace, and containers may share a temporary directory. */
const pidNamespace = (): string => {
  try {
    return Fs.readlinkSync("/proc/self/ns/pid")
  } catch {
    return process.platform
  }
}

const claim = (folder: string): string => {
  try {
    Fs.writeFileSync(Path.join(folder, ownerFile), `${process.pid} ${pidNamespace()}`)
  } catch {
    // The owner file is optional. Writing it fails on a full disk, but sockets still work there.
  }
  return folder
}

/** Checks whether the process that created a directory has exited. If that cannot be determined, a directory older than
 * a day counts as abandoned. A wrong guess is harmless, because a running node recreates its directory. */
const isAbandoned = async (folder: string, now: number): Promise<boolean> => {
  const stats = await Fs.promises.lstat(folder)
  if (!stats.isDirectory() || stats.uid !== process.geteuid?.()) return false
  const [pid, namespace] = (await Fs.promises.readFile(Path.join(folder, ownerFile), "utf8").catch(() => "")).split(" ")
  if (namespace !== pidNamespace()) return now - stats.mtimeMs > abandonedAfterMs
  try {
    return !process.kill(Number(pid), 0)
  } catch (cause) {
    return SystemError.codeOf(cause) === "ESRCH"
  }
}

const removeAbandoned = async (own: string): Promise<void> => {
  const { mtimeMs: now } = await Fs.promises.stat(own)
  for await (const { name, parentPath } of await Fs.promises.opendir(Path.dirname(own))) {
    const folder = Path.join(parentPath, name)
    if (/^shoal-executor-\w{6}$/.test(name) && await isAbandoned(folder, now).catch(() => false)) {
      await Directory.remove(folder)
    }
  }
}

const make = (wanted: string): string => {
  const isShort = Buffer.byteLength(wanted) <= maxBytes
  let firstError: unknown
  for (const place of isShort ? [wanted, "/tmp"] : ["/tmp"]) {
    try {
      return claim(Fs.mkdtempSync(Path.join(place, "shoal-executor-")))
    } catch (cause) {
      firstError ??= cause
    }
  }

  const parent = isShort ? wanted : "/tmp"
  const cause = SystemError.explainFile(firstError, wanted)
  const advice = `set TMPDIR to a writable directory whose path is at most ${maxBytes} bytes long`
  throw new SocketDirectoryError(`cannot create a temporary directory in ${parent}: ${cause}; ${advice}`)
}

export class SocketDirectory {
  /** Resolves when the best-effort removal of abandoned directories has finished. */
  readonly cleanup: Promise<void>
  readonly #wanted: string
  #path: string

  constructor(wanted = Os.tmpdir()) {
    this.#wanted = wanted
    this.#path = make(wanted)
    this.cleanup = removeAbandoned(this.#path).catch(() => {})
  }

  get path(): string {
    if (!Fs.existsSync(this.#path)) this.#path = make(this.#wanted)
    return this.#path
  }

  remove(): void {
    Directory.removeSync(this.#path)
  }
}
