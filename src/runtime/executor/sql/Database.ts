/** Runs the requests to one database, on a cache of the store.
 *
 * Requests run first, and are confirmed afterward: by a commit if they have changed anything, and otherwise by a read of
 * `head`. If the cache turns out to be behind, it catches up, and they run again. Those that arrive meanwhile share the
 * next commit.
 *
 * Invariants: Q1 (an outcome is returned only once all that it saw or wrote is in the store), Q2 (a request applies at
 * most once), Q3 (a page that fails its checksum is neither stored nor served). */
import { randomBytes } from "node:crypto"
import * as Path from "node:path"
import * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import * as SqliteError from "../../../os/SqliteError.ts"
import * as SystemError from "../../../os/SystemError.ts"
import { KvError } from "../../../sdk/kv/KvError.ts"
import { Cache } from "./Cache.ts"
import type * as Connection from "./Connection.ts"
import * as Folding from "./Folding.ts"
import { Corrupt, Follower, Overtaken } from "./Follower.ts"
import * as Group from "./Group.ts"
import type { Window } from "./History.ts"
import { Damaged } from "./PageFile.ts"
import { replace } from "./Replacement.ts"
import type { Store } from "./Store.ts"
import { Upkeep } from "./Upkeep.ts"
import { Uploads } from "./Uploads.ts"
import { Writer } from "./Writer.ts"

export interface Options extends Connection.Options, Group.Hooks {
  readonly store: Store
  /** Belongs to this database alone. */
  readonly directory: string
  readonly warn: (message: string) => void
  /** A simulation sets the remaining options. */
  readonly makeId?: () => string
  readonly window?: Window
  /** See `Folding.isDue`. */
  readonly minFoldWeight?: number
}

interface Job extends Group.Job {
  readonly resolve: (reply: SqlLink.Reply) => void
}

const maxGroupSize = 128
const maxTries = 8

const randomId = (): string => randomBytes(9).toString("base64url")

const isFull = (error: unknown): error is KvError => error instanceof KvError && error.code === "full"

const isBehind = (error: unknown): boolean =>
  error instanceof Overtaken || (error instanceof KvError && error.code === "condition-failed")

const isDamage = (error: unknown): boolean => error instanceof Damaged || SqliteError.isDiskFault(error)

const toFailure = (error: unknown): SqlLink.Failure => {
  const message = SystemError.messageOf(error)
  if (isFull(error)) return SqlLink.failure("full", message.replaceAll("delete keys", "delete rows"))
  if (error instanceof Corrupt) {
    return SqlLink.failure("damaged", `the stored database is damaged, because ${message}: restore a backup`)
  }
  if (isBehind(error)) return SqlLink.failure("overloaded", "another node keeps writing to the database")
  return isDamage(error)
    ? SqlLink.ownersFault("overloaded", `its node cannot keep a copy of the database: ${message}`)
    : SqlLink.ownersFault("unavailable", message)
}

export class Database {
  readonly #options: Options
  readonly #writer: Writer
  readonly #upkeep: Upkeep
  readonly #uploads: Uploads
  readonly #queue: Array<Job> = []
  #working: Promise<void> | undefined
  /** Set if the cache is likely to be behind. */
  #isStale = true

  constructor(options: Options) {
    const { directory, makeId = randomId, store, window } = options
    const cache = new Cache(Path.join(directory, "cache.db"), options)
    this.#options = options
    this.#writer = new Writer(store, new Follower(store, cache, window), makeId)
    this.#upkeep = new Upkeep(this.#writer, options)
    this.#uploads = new Uploads(Path.join(directory, "upload.db"))
  }

  /** Never rejects. The caller bounds the number of waiting requests. */
  run(attempt: SqlLink.Attempt, body: Buffer): Promise<SqlLink.Reply> {
    return new Promise((resolve) => {
      this.#queue.push({ attempt, body, resolve })
      this.#working ??= Promise.resolve().then(() => this.#work())
    })
  }

  /** Resolves once no request is waiting, and the upkeep is done. */
  async settle(): Promise<void> {
    await this.#working
  }

  close(): void {
    this.#writer.follower.cache.close()
  }

  async #work(): Promise<void> {
    while (this.#queue.length > 0 || this.#upkeep.isDue) {
      if (this.#queue.length > 0) await this.#serve(this.#takeGroup())
      if (!this.#upkeep.isDue) continue

      await this.#upkeep.step().catch((error: unknown) => {
        this.#recover(error)
        if (!isBehind(error)) this.#options.warn(`cannot compact the log: ${SystemError.messageOf(error)}`)
      })
    }
    this.#working = undefined
  }

  /** Only queries share a commit. */
  #takeGroup(): ReadonlyArray<Job> {
    const end = this.#queue.findIndex(({ attempt }, at) => attempt.kind !== "query" || at === maxGroupSize)
    return this.#queue.splice(0, end === -1 ? Infinity : Math.max(1, end))
  }

  async #serve(jobs: ReadonlyArray<Job>): Promise<void> {
    let needsRoom = false
    for (let tries = 1;; tries++) {
      try {
        const replies = await this.#attempt(jobs, needsRoom)
        return replies.forEach((reply, at) => jobs[at]?.resolve(reply))
      } catch (error) {
        this.#recover(error)
        if (isFull(error) && !needsRoom) needsRoom = true
        else if (isFull(error) && jobs.length > 1) break
        else if (tries >= maxTries || !(isBehind(error) || isDamage(error))) {
          // The parts of a commit that did not fit would keep the database full.
          if (isFull(error)) this.#upkeep.begin(this.#upkeep.reclaim())
          return jobs.forEach(({ resolve }) => resolve(toFailure(error)))
        }
      }
    }
    // Some of them may need no room.
    for (const job of jobs) await this.#serve([job])
  }

  async #attempt(jobs: ReadonlyArray<Job>, needsRoom: boolean): Promise<ReadonlyArray<SqlLink.Reply>> {
    const writer = this.#writer
    const [first] = jobs
    if (first?.attempt.kind === "upload") return [Group.toReply(JSON.stringify(this.#uploads.receive(first.body)), 0)]

    const isCurrent = this.#isStale || writer.follower.position === undefined || first?.attempt.kind === "migrate"
    const parts = { ...this.#options, writer, upkeep: this.#upkeep, uploads: this.#uploads, isCurrent }
    this.#isStale = false
    if (needsRoom) await Folding.finish(this.#upkeep.reclaim())
    if (first?.attempt.kind === "replace") return [await replace(first, parts)]

    if (isCurrent) await writer.follower.catchUp()
    return Group.run(jobs, parts)
  }

  #recover(error: unknown): void {
    const { follower } = this.#writer
    this.#isStale = true
    this.#upkeep.abandon()
    follower.cache.disconnect()
    if (!isDamage(error)) return
    this.#options.warn(`loading the database again, because its local file is damaged: ${SystemError.messageOf(error)}`)
    follower.forget()
  }
}
