/** Orders the writes of one term. One batch is in flight at a time, and the first failure ends the term, so the active
 * copies never differ by more than one unacknowledged batch. Invariants: K1. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Semaphore from "effect/Semaphore"
import * as Batcher from "../../library/actor/Batcher.ts"
import * as Bounded from "../../os/Bounded.ts"
import { isComplete } from "./CopyState.ts"
import { Gathering } from "./Gathering.ts"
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
import type { Layout, Seat } from "./Layout.ts"
import type { LocalCopy } from "./LocalCopy.ts"
import * as Paths from "./Paths.ts"
import { type Request, type StoreView, tick } from "./StoreView.ts"

export interface Parts {
  readonly store: StoreView
  readonly local: LocalCopy
  readonly maxBytes: number
  /** The store's time. */
  readonly now: () => number
  /** Whether the catalog knows that the store exists. Until then, a lost store could be mistaken for a new one. */
  readonly isRecorded: () => boolean
}

/** Well within the time for which a copy keeps an unused blob. */
const uploadMs = 30_000
const maxTracked = 4096
const maxSweepRestMs = 30_000
/** Sorts after every namespace. */
const lastPath = "~"

/** Includes the row's other fields and its receipt. */
export const sizeOf = (write: Write): number => 4096 + (write._tag === "Put" ? write.value.length : 0)

export class Primary {
  readonly layout: Layout
  readonly parts: Parts
  /** How much of each fill is done, from 0 to 1, by node. */
  readonly progress: Map<string, number> = new Map()
  readonly latencies: Latencies = new Latencies()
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
  #isVouchedFor = false
  /** Whether an incomplete copy had rows to lose, and no complete one could vouch, when they were last asked. */
  #hasRowsAtRisk = false
  /** A complete copy that must accept an unverified primary's batches before an incomplete one gets them. */
  #voucher: Seat | undefined
  readonly #gathering: Gathering
  readonly #batcher: Batcher.Batcher<Submission, Exit.Exit<ReadonlyArray<Result>, KvError>, KvError>

  constructor(layout: Layout, parts: Parts) {
    this.layout = layout
    this.parts = parts
    this.#gathering = new Gathering(parts.store.now)
    this.#batcher = Batcher.make({
      // A failure has ended the term, which the batch then reports.
      gather: Effect.suspend(() => Effect.andThen(Effect.ignore(this.#prepareToWrite()), this.#gathering.await)),
      run: (submissions) => {
        if (!this.#mayWrite) return Effect.fail(stale("its copies are being verified or filled; see `shoal kv status`"))

        const wanted = this.#select(submissions)
        return Effect.map(this.#write(wanted), ({ results }) => {
          // Distant nodes could not return in time, and send their submissions without waiting anyway.
          this.#gathering.answer(layout.active.every(({ node }) => parts.store.isNear(node)) ? wanted.length : 0)
          return submissions.map((submission) => {
            const at = wanted.indexOf(submission)
            if (results[at] === undefined) {
              return Exit.fail(at < 0 ? stale() : closed())
            }
            Bounded.set(this.#answered, submission.session, submission.number, maxTracked)
            return Exit.succeed(results[at])
          })
        })
      },
      sizeOf: ({ writes }) => writes.reduce((sum, write) => sum + sizeOf(write), 0),
      overflow: () => stale("too many writes are waiting"),
      fork: parts.store.fork
    })
  }

  get hasEnded(): boolean {
    return Deferred.isDoneUnsafe(this.#ended)
  }

  /** A holder whose disk is nearly full. */
  get fullNode(): string | undefined {
    return this.parts.local.room <= 0 ? this.parts.store.self : [...this.#rooms].find(([, room]) => room <= 0)?.[0]
  }

  end(error: KvError = stale()): void {
    if (Deferred.doneUnsafe(this.#ended, Exit.fail(error))) this.parts.store.nudge()
  }

  /** Runs an effect until the term ends. If the effect does not succeed, that ends the term. */
  during<A>(effect: Effect.Effect<A, KvError>): Effect.Effect<A, KvError> {
    return Effect.raceFirst(Deferred.await(this.#ended), effect).pipe(
      Effect.tapError((error) => Effect.sync(() => this.end(error))),
      Effect.onError(() => Effect.sync(() => this.end()))
    )
  }

  /** Runs an effect while no batch is in flight. After a mismatch, both copies reopen their files, which checks them. */
  exclusively<A>(effect: Effect.Effect<A, KvError>): Effect.Effect<A, KvError> {
    const reopen = ({ reason }: KvError) => reason === "mismatch" ? this.parts.local.run("close") : Effect.void
    return this.#lock.withPermit(this.during(Effect.tapError(effect, reopen)))
  }

  /** Applies a batch here last, so that a primary that is cut off changes nothing. Even an empty batch proves that the
   * term has not ended. */
  commit(batch: Batch): Effect.Effect<void, KvError> {
    const payload = { term: this.layout.id, batch }
    const { local, store } = this.parts
    const timed = <A>(node: string, apply: Effect.Effect<A, KvError>) =>
      Effect.suspend(() => {
        const began = store.now()
        // An empty batch is not synced.
        if (batch.sequence === batch.previous) return apply
        return Effect.tap(apply, () => Effect.sync(() => this.latencies.record(node, { began, now: store.now() })))
      })
    const send = ({ node }: { readonly node: string }) =>
      Effect.map(timed(node, store.call(node, (peer) => peer.KvApply(payload))), (room) => this.#rooms.set(node, room))

    const first = local.verification === undefined ? undefined : this.#voucher
    const rest = this.layout.active.slice(1).filter((seat) => seat !== first)
    const sendRest = Effect.forEach(rest, send, { concurrency: "unbounded", discard: true })
    return Effect.andThen(
      first === undefined ? sendRest : Effect.andThen(send(first), sendRest),
      timed(store.self, local.run("apply", payload))
    )
  }

  get #mayWrite(): boolean {
    return this.#isVouchedFor || this.parts.local.verification === undefined
  }

  /** Whether writes wait for a fill, or for the verification. */
  get isPaused(): boolean {
    return !this.#mayWrite && this.#hasRowsAtRisk
  }

  /** Only a complete copy checks a batch. Without one, a write could rest on a row that this unverified file has lost,
   * like a counter that starts again from zero, and would replace the good row in an incomplete copy. Writes therefore
   * wait for that copy's fill, or for the verification. */
  #findVoucher(): Effect.Effect<void, KvError> {
    const { store } = this.parts
    const askOthers = <A>(request: Request<A>) =>
      Effect.forEach(this.layout.active.slice(1), ({ node }) => store.call(node, request))

    return this.during(Effect.gen({ self: this }, function*() {
      const wasPaused = this.isPaused
      const complete = (yield* askOthers((peer) => peer.KvState({}))).map(isComplete)
      if (complete.includes(true)) {
        if (complete.includes(false)) this.#voucher = this.layout.active[1 + complete.indexOf(true)]
        this.#isVouchedFor = true
      } else {
        const others = yield* askOthers((peer) => peer.KvRange({ after: lastPath }))
        this.#hasRowsAtRisk = others.some(({ totals }) => totals.rows > 0)
      }
      if (this.isPaused !== wasPaused) store.nudge()
    }))
  }

  /** If no other copy has rows to lose, a count must do instead of a voucher. It stops reads, so it waits for a write. */
  #prepareToWrite(): Effect.Effect<void, KvError> {
    if (this.#mayWrite) return Effect.void
    return this.during(Effect.gen({ self: this }, function*() {
      yield* this.#findVoucher()
      if (this.#mayWrite || this.isPaused) return

      yield* this.parts.local.countRows("countOnce")
      this.#isVouchedFor = true
    }))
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

  /** Without submissions, it sweeps. */
  #write(submissions: ReadonlyArray<Submission>) {
    return this.exclusively(Effect.suspend(() => {
      const { local, maxBytes, now } = this.parts
      const { fullNode } = this
      const blobs = submissions.flatMap(({ writes }) => writes.flatMap((write) => this.#uploaded(write)))
      const sweeps = submissions.length === 0
      return Effect.tap(
        local.run("draft", { term: this.layout.id, now: now(), maxBytes, fullNode, blobs, submissions, sweeps }),
        ({ batch }) =>
          sweeps && batch.removed.length === 0 && fullNode === undefined
            ? Effect.void
            : this.commit(batch)
      )
    }))
  }

  #uploaded(write: Write): ReadonlyArray<string> {
    if (write._tag !== "Put" || write.blob === undefined) return []
    const { at = 0, count } = this.#uploads.get(write.blob.id) ?? {}
    return count === Paths.partsOf(write.blob.size).length && this.parts.store.now() < at + uploadMs
      ? [write.blob.id]
      : []
  }

  submit(submission: Submission): Effect.Effect<ReadonlyArray<Result>, KvError> {
    const { attempt, session } = submission
    if (this.layout.diverged.length > 0) return Effect.fail(stale("its copies are being merged"))
    if (!this.parts.isRecorded()) return Effect.fail(stale("the catalog has not recorded it yet"))
    if (attempt <= (this.#attempts.get(session) ?? 0)) return Effect.fail(stale())
    Bounded.set(this.#attempts, session, attempt, maxTracked)
    return Effect.callback((resume) => {
      this.#batcher.post(submission, (exit) => resume(Effect.flatten(exit)))
      this.#gathering.add()
      return Effect.sync(() => void this.#abandoned.add(submission))
    })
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
    if (!this.#mayWrite) return yield* Effect.andThen(this.#findVoucher(), tick(store))

    const began = store.now()
    const { length: removed } = (yield* this.#write([])).batch.removed
    if (removed >= 500) return yield* Effect.sleep(10)

    // On a slow disk, a sweep before every batch would double the wait of each write.
    const restMs = removed === 0 ? 0 : Math.min(maxSweepRestMs, 3 * (store.now() - began))
    yield* tick(store, Math.max(1, Math.ceil(restMs / 1000)))
  }))
}
