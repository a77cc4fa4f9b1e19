/** Orders the writes of one term. One batch is in flight at a time, and the first failure ends the term, so the active
 * copies never differ by more than one unacknowledged batch.
 *
 * `#write` is the normal case. A batch takes the submissions of all nodes, because a batch for each would cost two fifths
 * more CPU time at full load.
 *
 * Invariants: K1 (a write is acknowledged only after every active holder has synced it, and is applied once). */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Semaphore from "effect/Semaphore"
import * as Batcher from "../../library/actor/Batcher.ts"
import * as Bounded from "../../os/Bounded.ts"
import { BatchDelay } from "./BatchDelay.ts"
import type { Drafted } from "./database/Copy.ts"
import {
  type Batch,
  closed,
  type KvError,
  type Part,
  type Result,
  stale,
  type Submission,
  type Write
} from "./KvSchemas.ts"
import { Latencies } from "./Latencies.ts"
import { type Layout, type Seat } from "./Layout.ts"
import type { LocalCopy } from "./LocalCopy.ts"
import * as Paths from "./Paths.ts"
import { type StoreView, tick } from "./StoreView.ts"
import { Subscribers } from "./Subscribers.ts"
import { Voucher } from "./Voucher.ts"

export interface Parts {
  readonly store: StoreView
  readonly local: LocalCopy
  readonly maxBytes: number
  /** The store's time. */
  readonly now: () => number
  /** Whether the catalog knows that the store exists. Until then, a lost store could be mistaken for a new one. */
  readonly isRecorded: () => boolean
  /** Whether a namespace belongs to a preview or an environment. */
  readonly isExpendable: (namespace: string) => boolean
}

type Answer = Exit.Exit<ReadonlyArray<Result>, KvError>

/** Well within the time for which a copy keeps an unused blob. */
const uploadMs = 30_000
const maxTracked = 4096
const maxSweepRestMs = 30_000

/** Includes the row's other fields and its receipt. */
export const sizeOf = (write: Write): number => {
  if (write._tag !== "Commit") return 4096 + (write._tag === "Put" ? write.value.length : 0)

  const contents = write.writes.map((each) =>
    each._tag === "Put" ? each.value.length + (each.metadata?.length ?? 0) : 0
  )
  const keys = [...write.checks, ...write.writes].map(({ key }) => 256 + 3 * key.length)
  return [...contents, ...keys].reduce((sum, size) => sum + size, 4096)
}

const namespacesIn = (submissions: ReadonlyArray<Submission>): ReadonlySet<string> => {
  const namespaces = new Set<string>()
  for (const { writes } of submissions) {
    for (const write of writes) {
      for (const { namespace } of write._tag === "Commit" ? write.writes : [write]) namespaces.add(namespace)
    }
  }
  return namespaces
}

export class Primary {
  readonly layout: Layout
  readonly parts: Parts
  /** How much of each fill is done, from 0 to 1, by node. */
  readonly progress: Map<string, number> = new Map()
  readonly latencies: Latencies = new Latencies()
  readonly subscribers: Subscribers
  readonly #ended = Deferred.makeUnsafe<never, KvError>()
  readonly #lock = Semaphore.makeUnsafe(1)
  readonly #rooms = new Map<string, number>()
  /** The latest attempt of each session. An earlier one has been abandoned, and must not take effect. */
  readonly #attempts = new Map<string, number>()
  /** The latest submission of each session that this term has answered. */
  readonly #answered = new Map<string, number>()
  /** The number of parts of each blob that every holder has. */
  readonly #uploads = new Map<string, { readonly count: number; readonly at: number }>()
  /** The waiting submissions whose callers have given up. */
  readonly #abandoned = new WeakSet<Submission>()
  readonly #voucher: Voucher
  readonly #batchDelay: BatchDelay
  readonly #batcher: Batcher.Batcher<Submission, Answer, KvError>

  constructor(layout: Layout, parts: Parts) {
    this.layout = layout
    this.parts = parts
    this.subscribers = new Subscribers(layout.id)
    this.#voucher = new Voucher(layout.active.slice(1), parts.store, parts.local)
    this.#batchDelay = new BatchDelay(parts.store.now)

    // A failure has ended the term, which the batch then reports.
    const vouchAndGather = Effect.andThen(Effect.ignore(this.during(this.#voucher.findOrCount)), this.#batchDelay.await)
    this.#batcher = Batcher.make({
      gather: Effect.suspend(() => this.#voucher.mayWrite ? this.#batchDelay.await : vouchAndGather),
      run: (submissions) => this.#answer(submissions),
      sizeOf: ({ writes }) => writes.reduce((sum, write) => sum + sizeOf(write), 0),
      overflow: () => stale("too many writes are waiting"),
      fork: parts.store.fork
    })
  }

  /** Queues a node's writes for the next batch. */
  submit(submission: Submission): Effect.Effect<ReadonlyArray<Result>, KvError> {
    const { attempt, session } = submission
    if (this.layout.diverged.length > 0) return Effect.fail(stale("its copies are being merged"))
    if (!this.parts.isRecorded()) return Effect.fail(stale("the catalog has not recorded it yet"))
    if (attempt <= (this.#attempts.get(session) ?? 0)) return Effect.fail(stale())

    Bounded.set(this.#attempts, session, attempt, maxTracked)
    return Effect.callback((resume) => {
      this.#batcher.post(submission, (exit) => resume(Effect.flatten(exit)))
      this.#batchDelay.add()
      return Effect.sync(() => void this.#abandoned.add(submission))
    })
  }

  /** Writes one batch: drafts it, has the other holders sync it, and then syncs it here. This copy comes last, so that a
   * primary that is cut off changes nothing. Without submissions, the batch sweeps. */
  #write(submissions: ReadonlyArray<Submission>): Effect.Effect<Drafted, KvError> {
    return this.exclusively(Effect.gen({ self: this }, function*() {
      const { fullNode, layout: { id: term }, parts: { isExpendable, local, maxBytes, now, store } } = this
      const blobs = submissions.flatMap(({ writes }) => writes.flatMap((write) => this.#uploaded(write)))
      const sweeps = submissions.length === 0
      const expendable = [...namespacesIn(submissions)].filter(isExpendable)
      const conditions = { term, now: now(), maxBytes, fullNode, blobs, expendable }

      const drafted = yield* local.disk.draft({ ...conditions, submissions, sweeps })
      const { batch } = drafted
      // Any other empty batch is sent: it proves that the term has not ended, or finds that a full disk has room again.
      if (sweeps && batch.removed.length === 0 && fullNode === undefined) return drafted

      yield* this.#replicate(batch)
      yield* this.#timed(store.self, batch, local.disk.applyDraft({ term, sequence: batch.sequence }))
      this.subscribers.publish(batch)
      return drafted
    }))
  }

  #replicate(batch: Batch): Effect.Effect<void, KvError> {
    const send = ({ node }: Seat) => {
      const applied = this.parts.store.call(node, (peer) => peer.KvApply({ term: this.layout.id, batch }))
      return Effect.map(this.#timed(node, batch, applied), (room) => this.#rooms.set(node, room))
    }

    const first = this.#voucher.seat
    const rest = this.layout.active.slice(1).filter((seat) => seat !== first)
    const sendRest = Effect.forEach(rest, send, { concurrency: "unbounded", discard: true })
    return first === undefined ? sendRest : Effect.andThen(send(first), sendRest)
  }

  /** Call it just before `apply` runs. */
  #timed<A>(node: string, batch: Batch, apply: Effect.Effect<A, KvError>): Effect.Effect<A, KvError> {
    // An empty batch is not synced.
    if (batch.sequence === batch.previous) return apply

    const { now } = this.parts.store
    const began = now()
    return Effect.map(apply, (result) => {
      this.latencies.record(node, { began, now: now() })
      return result
    })
  }

  #answer(submissions: ReadonlyArray<Submission>): Effect.Effect<ReadonlyArray<Answer>, KvError> {
    if (!this.#voucher.mayWrite) {
      return Effect.fail(stale("its copies are being verified or filled; see `shoal kv status`"))
    }

    const wanted = this.#select(submissions)
    return Effect.map(this.#write(wanted), ({ results }) => {
      // Distant nodes could not return in time, and send their submissions without waiting anyway.
      const isNear = this.layout.active.every(({ node }) => this.parts.store.isNear(node))
      this.#batchDelay.answer(isNear ? wanted.length : 0)

      return submissions.map((submission) => {
        const at = wanted.indexOf(submission)
        if (results[at] === undefined) return Exit.fail(at < 0 ? stale() : closed())
        Bounded.set(this.#answered, submission.session, submission.number, maxTracked)
        return Exit.succeed(results[at])
      })
    })
  }

  get hasEnded(): boolean {
    return Deferred.isDoneUnsafe(this.#ended)
  }

  /** A holder whose disk is nearly full. */
  get fullNode(): string | undefined {
    if (this.parts.local.room <= 0) return this.parts.store.self
    return [...this.#rooms].find(([, room]) => room <= 0)?.[0]
  }

  end(error: KvError = stale()): void {
    if (Deferred.doneUnsafe(this.#ended, Exit.fail(error))) this.parts.store.nudge()
  }

  /** Fails when the term ends. */
  get ended(): Effect.Effect<never, KvError> {
    return Deferred.await(this.#ended)
  }

  /** Runs an effect until the term ends. If the effect does not succeed, that ends the term. */
  during<A>(effect: Effect.Effect<A, KvError>): Effect.Effect<A, KvError> {
    return Effect.onError(
      Effect.raceFirst(this.ended, effect),
      (cause) => Effect.sync(() => this.end(Option.getOrUndefined(Cause.findErrorOption(cause))))
    )
  }

  /** Runs an effect while no batch is in flight. After a mismatch, both copies reopen their files, which checks them. */
  exclusively<A>(effect: Effect.Effect<A, KvError>): Effect.Effect<A, KvError> {
    const reopen = ({ reason }: KvError) => reason === "mismatch" ? this.parts.local.disk.close() : Effect.void
    return this.#lock.withPermit(this.during(Effect.tapError(effect, reopen)))
  }

  /** Writes a merge's batch to all holders, in the order of `#write`. */
  commit(batch: Batch): Effect.Effect<void, KvError> {
    const applied = Effect.andThen(this.#replicate(batch), this.parts.local.disk.apply({ term: this.layout.id, batch }))
    return Effect.map(applied, () => this.subscribers.publish(batch))
  }

  /** Whether writes wait for a fill, or for the verification. */
  get isPaused(): boolean {
    return this.#voucher.isPaused
  }

  /** Leaves out the submissions that were abandoned, and those that would overtake their predecessor. The gate could
   * refuse a predecessor with another pass. */
  #select(submissions: ReadonlyArray<Submission>): ReadonlyArray<Submission> {
    const selected: Array<Submission> = []
    for (const submission of submissions) {
      const { after, pass } = submission
      const isNext = after === undefined || (this.#answered.get(after.session) ?? 0) >= after.number ||
        selected.some((each) => each.session === after.session && each.number === after.number && each.pass === pass)
      if (isNext && !this.#abandoned.has(submission)) selected.push(submission)
    }
    return selected
  }

  /** Returns a write's blob, if every holder has recently received all of its parts. */
  #uploaded(write: Write): ReadonlyArray<string> {
    if (write._tag !== "Put" || write.blob === undefined) return []

    const { at = 0, count } = this.#uploads.get(write.blob.id) ?? {}
    const isComplete = count === Paths.partsOf(write.blob.size).length
    return isComplete && this.parts.store.now() < at + uploadMs ? [write.blob.id] : []
  }

  /** Stores a part on every holder. Parts count only if they arrive in order. */
  upload(part: Part): Effect.Effect<void, KvError> {
    const { store } = this.parts
    // The write that follows is rejected.
    if (this.fullNode !== undefined) return Effect.void

    const send = ({ node }: { readonly node: string }) =>
      store.call(node, (peer) => peer.KvPutPart({ term: this.layout.id, part }), { isBulk: true })
    return Effect.map(Effect.forEach(this.layout.active, send, { concurrency: "unbounded" }), () => {
      if (part.index > 0 && part.index !== this.#uploads.get(part.blob)?.count) return
      Bounded.set(this.#uploads, part.blob, { count: part.index + 1, at: store.now() }, maxTracked)
    })
  }

  /** Removes expired rows and old tombstones. Until it may write, it keeps `isPaused` up to date. */
  readonly sweep: Effect.Effect<never, KvError> = Effect.forever(Effect.gen({ self: this }, function*() {
    const { store } = this.parts
    this.subscribers.expire(store.now())
    if (!this.#voucher.mayWrite) return yield* Effect.andThen(this.#voucher.find, tick(store))

    const began = store.now()
    const { length: removed } = (yield* this.#write([])).batch.removed
    // More rows are probably waiting.
    if (removed >= 500) return yield* Effect.sleep(10)

    // On a slow disk, a sweep before every batch would double the wait of each write.
    const restMs = removed === 0 ? 0 : Math.min(maxSweepRestMs, 3 * (store.now() - began))
    yield* tick(store, Math.max(1, Math.ceil(restMs / 1000)))
  }))
}
