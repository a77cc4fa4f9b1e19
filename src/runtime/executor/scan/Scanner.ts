/** Finds and reads what has changed in a volume, in as many passes as the node asks for.
 *
 * A file is unchanged if it has the same stamp, which consists of its inode, size and change time. A pass shows one
 * moment if nothing changed after it began, or if it copied every changed file while the app was paused. A SQLite
 * database and its journals count as one file, except in the passes that read files as they are. A pass that finds
 * a damaged database leaves it unchanged, and later passes read it and its journals as they are. */
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import * as Volume from "../../../contract/protocol/Volume.ts"
import * as SystemError from "../../../os/SystemError.ts"
import { Damaged } from "./DatabaseCopy.ts"
import * as Scan from "./Scan.ts"
import { toPath } from "./ScanNames.ts"
import { Stage, TooSlow } from "./ScanStage.ts"

/** A write sets the change time when it begins, and some file systems keep only whole seconds. A file that was changed
 * this recently could therefore change again without getting a new stamp. */
const settleMs = 2000
/** The same, if no write can be in progress and the file system keeps fractions of a second. */
const tickMs = 20
/** Reading a hole costs about this much less than storing data. */
const holeDiscount = 64
const maxExamples = 5
const zeros = Buffer.alloc(Volume.chunkBytes)

export interface Request {
  readonly pass: Volume.Pass
  /** The inodes that the app has mapped for writing. Such writes do not change a stamp. */
  readonly mapped: ReadonlyArray<number>
  /** The bytes that copies may take. */
  readonly room: number
}

/** The node's side of a pause. `pause` returns the time that is left, or 0 if the app could not be paused. */
export interface Pauser {
  readonly pause: () => Promise<{ readonly leftMs: number; readonly mapped: ReadonlyArray<number> }>
  readonly resume: () => Promise<void>
}

interface Changed extends Scan.Found {
  readonly stamp: string
  /** The latest change time of the file and its journals. */
  readonly changedAt: number
  readonly sameAs: string | undefined
  readonly isMapped: boolean
}

/** A path that differs from what is known, is the same (no `changed`), or has been removed. */
interface Step {
  readonly before?: Volume.Known | undefined
  readonly changed?: Changed
  readonly isRemoved?: true
}

const stampOf = ({ ctimeMs, ino, size }: Fs.Stats): string => `${ino}:${size}:${ctimeMs}`

const labelOf = (path: string): string => (Volume.toProject(path) ?? path).slice(0, 200)

const isUntouched = ({ file, stats }: Scan.Found): boolean => {
  const now = Fs.lstatSync(toPath(file), { throwIfNoEntry: false })
  return now !== undefined && stampOf(now) === stampOf(stats)
}

export class Scanner {
  /** A directory that is not read, and stays as it is known. */
  skipped = ""
  readonly #root: string
  readonly #scratch: string
  readonly #send: (change: Volume.Change) => Promise<void>
  #known: Array<Volume.Known>
  /** Whether the pass is of a kind that a move repeats, which reads the same changing files each time. */
  #isRepeated = false
  readonly #damaged = new Set<string>()
  #outcome = { isAtomic: true, omitted: { count: 0, examples: new Array<string>() } }

  /** `known` must be in the order of a walk. */
  constructor(
    { known, root, scratch }: { readonly root: string; readonly scratch: string; readonly known: Array<Volume.Known> },
    send: (change: Volume.Change) => Promise<void>
  ) {
    this.#root = root
    this.#scratch = scratch
    this.#known = known
    this.#send = send
  }

  measure(): { readonly bytes: number; readonly files: number } {
    let bytes = 0
    let files = 0
    // A pass reports the paths that cannot be read.
    for (const { stats } of this.#list(() => {})) {
      bytes += Scan.isSparse(stats) ? stats.blocks * 512 + stats.size / holeDiscount : stats.size
      files++
    }
    return { bytes, files }
  }

  async run(request: Request, pauser: Pauser): Promise<Volume.Outcome> {
    this.#reset()
    this.#isRepeated = request.pass._tag === "raw" || request.pass._tag === "stopped"
    if (request.pass._tag !== "paused") await this.#readLive(request)
    else {
      const stage = new Stage(this.#scratch, request.room)
      await this.#readPaused(stage, request, pauser).finally(() => stage.close())
    }
    const examples = this.#damaged.values().take(maxExamples).map(labelOf).toArray()
    return { ...this.#outcome, damaged: { count: this.#damaged.size, examples } }
  }

  /** A snapshot has only directories at its top. The node reports any other entry there. */
  #list(onError: Scan.OnError): Iterable<Scan.Found> {
    return Scan.list(this.#root, Scan.namesIn(this.#root), onError, { skipped: this.skipped })
      .filter(({ path, stats }) => path.includes("/") || stats.isDirectory())
  }

  #reset(): void {
    this.#outcome = { isAtomic: true, omitted: { count: 0, examples: [] } }
  }

  readonly #onError: Scan.OnError = (path, cause) => {
    const code = SystemError.codeOf(cause) ?? ""
    if (cause instanceof Damaged) this.#noteDamage(path, cause)
    else if (Scan.isGone(cause)) this.#outcome.isAtomic = false
    else if (/^(?:EACCES|EPERM|ENAMETOOLONG)$/.test(code)) {
      this.#omit(path, code === "ENAMETOOLONG" ? "its path is too long" : "permission denied")
    } else throw cause
  }

  /** Throws any other error. */
  #noteDamage(path: string, cause: unknown): void {
    if (!(cause instanceof Damaged)) throw cause
    this.#damaged.add(path)
    this.#outcome.isAtomic = false
  }

  #omit(path: string, why: string): void {
    const { omitted } = this.#outcome
    if (omitted.count++ < maxExamples) {
      omitted.examples.push(`${labelOf(path)} (${why})`)
    }
  }

  /** Returns the journals that belong to a file, which has none unless it is a SQLite database. */
  #journalsOf({ file, path, sidecars, stats }: Scan.Found, stage: Stage | undefined): ReadonlyArray<string> {
    if (sidecars.length === 0 || !stats.isFile() || this.#damaged.has(path)) return []
    if (stage?.isLocked(path) === true) return sidecars
    try {
      const descriptor = Scan.open(file)
      const isDatabase = Scan.isDatabase(descriptor)
      Fs.closeSync(descriptor)
      return isDatabase ? sidecars : []
    } catch {
      return [] // Reading the file reports the error.
    }
  }

  #unlisted(before: Volume.Known): Step {
    return `${before.path}/`.startsWith(`${this.skipped}/`) ? { before } : { before, isRemoved: true }
  }

  *#survey({ mapped, pass }: Omit<Request, "room">, stage?: Stage): Generator<Step> {
    const journals = new Set<string>()
    const linked = new Map<bigint, string>()
    const inodes = new Set(mapped)
    const known = this.#known.values()
    let next = known.next().value
    for (const found of this.#list(this.#onError)) {
      const { file, path, stats } = found
      if (journals.delete(path)) continue
      for (; next !== undefined && next.path !== path && Volume.precedes(next.path, path); next = known.next().value) {
        yield this.#unlisted(next)
      }
      const before = next?.path === path ? next : undefined
      if (before !== undefined) next = known.next().value
      const sidecars = pass._tag === "raw" || pass._tag === "stopped" ? [] : this.#journalsOf(found, stage)
      const all = [stats]
      for (const suffix of sidecars) {
        journals.add(path + suffix)
        const journal = suffix === "-shm" ? undefined : Fs.lstatSync(toPath(file + suffix), { throwIfNoEntry: false })
        if (journal !== undefined) all.push(journal)
      }
      const isLinked = stats.isFile() && stats.nlink > 1
      const ino = isLinked ? Fs.lstatSync(toPath(file), { bigint: true, throwIfNoEntry: false })?.ino : undefined
      const sameAs = ino === undefined ? undefined : linked.get(ino)
      if (ino !== undefined && sameAs === undefined) linked.set(ino, path)
      const stamp = all.map(stampOf).join() + (sameAs ?? "")
      const isMapped = stats.isFile() && inodes.has(stats.ino)
      const changedAt = Math.max(...all.map(({ ctimeMs }) => ctimeMs))
      yield stamp === before?.stamp && !isMapped
        ? { before }
        : { before, changed: { ...found, sidecars, stamp, changedAt, sameAs, isMapped } }
    }
    for (; next !== undefined; next = known.next().value) yield this.#unlisted(next)
  }

  /** Sends a file, and returns what is then known of it. The node hashes what it receives, so a chunk is hashed here
   * only to compare it: with the known one, or with that of a later pass. */
  async #emit(
    header: Volume.Header,
    content: Iterable<Buffer>,
    before: Volume.Known | undefined
  ): Promise<Volume.Known> {
    const chunks: Array<string> = []
    const maxHashed = this.#isRepeated ? Infinity : before?.chunks?.length ?? 0
    await this.#send(header)
    for (const chunk of content) {
      const isHole = chunk.equals(zeros)
      const isHashed = chunk.length === Volume.chunkBytes && chunks.length < maxHashed
      const digest = !isHashed ? undefined : isHole ? Volume.zerosDigest : hash("sha256", chunk)
      await this.#send(
        digest !== undefined && digest === before?.chunks?.[chunks.length] ? "same" : isHole ? "zeros" : chunk
      )
      if (digest !== undefined) chunks.push(digest)
    }
    return { path: header.path, stamp: header.stamp, chunks: chunks.length > 0 ? chunks : undefined }
  }

  /** Applies each step. `read` returns undefined for a file that it could not send. */
  async #apply(
    steps: Iterable<Step>,
    read: (changed: Changed, before: Volume.Known | undefined) => Promise<Volume.Known | undefined>
  ): Promise<void> {
    const known: Array<Volume.Known> = []
    for (const { before, changed, isRemoved } of steps) {
      let after = isRemoved ? undefined : before
      if (changed !== undefined) {
        try {
          after = await read(changed, before)
        } catch (cause) {
          this.#noteDamage(changed.path, cause)
        }
      }
      if (after !== undefined) known.push(after)
      else if (before !== undefined) await this.#send({ path: before.path, kind: "removed" })
    }
    this.#known = known
  }

  async #readLive(request: Request): Promise<void> {
    const { _tag: mode } = request.pass
    const began = Date.now()
    await this.#apply(this.#survey(request), async (changed, before) => {
      const isSettled = hasSettled(changed, Date.now(), mode === "stopped")
      const isOlder = isSettled && Math.abs(began - changed.changedAt) > settleMs &&
        (changed.changedAt < began || changed.changedAt > Date.now())
      const isPostponed = mode === "settled" && changed.stats.isFile() && (!isSettled || changed.sidecars.length > 0)
      if (isPostponed || (mode !== "stopped" && !isOlder)) this.#outcome.isAtomic = false
      if (isPostponed) return before
      const descriptors: Array<number> = []
      try {
        let header: Volume.Header
        try {
          header = headerOf(changed, isSettled)
          if (changed.stats.isFile()) descriptors.push(Scan.open(changed.file))
        } catch (cause) {
          this.#onError(changed.path, cause)
          return undefined
        }
        const [original] = descriptors
        if (
          mode === "running" && original !== undefined && !this.#damaged.has(changed.path) && Scan.isDatabase(original)
        ) {
          if (changed.stats.size > request.room) throw Object.assign(new Error("no space"), { code: "ENOSPC" })
          descriptors.unshift(await Scan.copyDatabase(changed, original, this.#scratch))
        }
        const after = await this.#emit(
          header,
          descriptors[0] === undefined ? [] : Scan.chunksOf(descriptors[0]),
          before
        )
        // A journal may have changed unnoticed.
        if (changed.sidecars.length > 0 || !isUntouched(changed)) this.#outcome.isAtomic = false
        return after
      } finally {
        for (const descriptor of descriptors) Fs.closeSync(descriptor)
      }
    })
  }

  async #readPaused(stage: Stage, request: Request, { pause, resume }: Pauser): Promise<void> {
    for (const { changed } of this.#survey(request)) {
      if (changed !== undefined) await stage.lock(changed).catch((cause) => this.#onError(changed.path, cause))
    }
    this.#reset()
    const { leftMs, mapped } = await pause()
    const deadline = performance.now() + leftMs
    const now = Date.now()
    const steps = new Array<Step>()
    const headers = new Map<Changed, Volume.Header>()
    try {
      for (const step of this.#survey({ ...request, mapped: [...mapped, ...request.mapped] }, stage)) {
        if (performance.now() >= deadline) throw new TooSlow()
        steps.push(step)
        if (step.changed) headers.set(step.changed, headerOf(step.changed, hasSettled(step.changed, now, true)))
      }
      const files = [...headers.keys()].filter(({ stats }) => stats.isFile())
      await stage.copy(files, deadline - performance.now(), this.#onError)
      // A process that has escaped from its parent may not have been paused.
      if (!headers.keys().every(isUntouched)) this.#outcome.isAtomic = false
    } catch (cause) {
      if (!(cause instanceof TooSlow || Scan.isGone(cause))) throw cause
      this.#outcome.isAtomic = false
    } finally {
      await resume()
    }
    if (!this.#outcome.isAtomic) return
    await this.#apply(steps, async (changed, before) => {
      const header = headers.get(changed)
      const content = changed.stats.isFile() ? await stage.read(changed.path) : []
      return header && content && this.#emit(header, content, before)
    })
  }
}

/** Whether any later change will give the file a new stamp. `isQuiet` says that no write is in progress. */
const hasSettled = ({ changedAt, isMapped }: Changed, now: number, isQuiet: boolean): boolean =>
  !isMapped && Math.abs(now - changedAt) > (isQuiet && changedAt % 1000 !== 0 ? tickMs : settleMs)

const headerOf = (changed: Changed, isSettled: boolean): Volume.Header => ({
  ...Scan.headerOf(changed),
  ...changed.sameAs !== undefined && { sameAs: changed.sameAs },
  ...isSettled && { stamp: changed.stamp }
})
