/** Decides when a database folds its log and drops its copy, and makes room when it is full. */
import { KvError } from "../../../sdk/kv/KvError.ts"
import * as Folding from "./Folding.ts"
import type { Writer } from "./Writer.ts"

export interface Options {
  readonly now: () => number
  readonly warn: (message: string) => void
  readonly minFoldWeight?: number | undefined
}

const copyMs = 7 * 86_400_000
const defaultFoldWeight = 4 * 1024 * 1024
/** After a failure, the log must grow by this much before the next fold. */
const retryWeight = 256 * 1024

export class Upkeep {
  readonly #writer: Writer
  readonly #options: Options
  #steps: Folding.Steps | undefined
  #failedAt: { readonly history: object; readonly weight: number } | undefined
  /** The commit after which there was nothing left to reclaim. */
  #reclaimedAt: string | undefined

  constructor(writer: Writer, options: Options) {
    this.#writer = writer
    this.#options = options
  }

  get isDue(): boolean {
    const { history, position } = this.#writer.follower
    if (this.#steps !== undefined) return true
    if (position === undefined) return false
    if (this.#failedAt?.history === history && history.weight < this.#failedAt.weight + retryWeight) return false
    return this.#hasOldCopy || Folding.isDue(this.#writer, this.#options.minFoldWeight ?? defaultFoldWeight)
  }

  get #hasOldCopy(): boolean {
    return (this.#writer.position.head.copy?.at ?? Infinity) + copyMs < this.#options.now()
  }

  /** Makes one write. */
  async step(): Promise<void> {
    const { history } = this.#writer.follower
    this.#steps ??= this.#hasOldCopy ? Folding.dropCopy(this.#writer) : this.#fold(true)
    try {
      if ((await this.#steps.next()).done === true) this.#steps = undefined
    } catch (error) {
      this.#failedAt = { history, weight: history.weight }
      throw error
    }
  }

  begin(steps: Folding.Steps): void {
    this.#steps = steps
  }

  /** A later fold does whatever this one has left. */
  abandon(): void {
    this.#steps = undefined
  }

  /** A database must stay usable, so its copy gives way if both do not fit. */
  async *#dropCopyForRoom(): Folding.Steps {
    this.#options.warn("deleting the copy from before the last migration or import, because the database is full")
    yield* Folding.dropCopy(this.#writer)
  }

  async *#fold(keepsReceipts: boolean): Folding.Steps {
    // A new generation needs the room of the previous copy.
    const { base, target } = this.#writer.position.head
    if (target !== base.generation) yield* Folding.sweep(this.#writer)
    try {
      yield* Folding.fold(this.#writer, keepsReceipts)
    } catch (error) {
      if (!(error instanceof KvError && error.code === "full") || this.#writer.position.head.copy === undefined) {
        throw error
      }
      yield* this.#dropCopyForRoom()
      yield* Folding.fold(this.#writer, keepsReceipts)
    }
  }

  /** Afterward, the snapshot alone has the latest commit. */
  foldNow(): Promise<void> {
    this.abandon()
    return Folding.finish(this.#fold(true))
  }

  /** Deletes all but the snapshot. An empty commit first ends the claim of any unfinished one on its keys. */
  async *reclaim(): Folding.Steps {
    const writer = this.#writer
    const { head } = await writer.follower.catchUp()
    if (this.#reclaimedAt === head.id && !writer.hasLeftovers) return

    await writer.commit(writer.follower.cache.capture(), { receipts: [], usesReserve: true })
    yield* Folding.sweep(writer)
    if (writer.position.head.copy !== undefined) yield* this.#dropCopyForRoom()
    yield* this.#fold(false)
    this.#reclaimedAt = writer.position.head.id
    writer.hasLeftovers = false
  }
}
