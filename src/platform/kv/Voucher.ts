/** Decides whether a primary may write before it has verified its file.
 *
 * Only a complete copy checks a batch. Without one to vouch for it, a write could rest on a row that the unverified file
 * has lost, like a counter that starts again from zero, and would replace the good row in an incomplete copy. Writes
 * therefore wait for that copy's fill, or for the verification. */
import * as Effect from "effect/Effect"
import { isComplete } from "./CopyState.ts"
import type { KvError } from "./KvSchemas.ts"
import type { Seat } from "./Layout.ts"
import type { LocalCopy } from "./LocalCopy.ts"
import type { Request, StoreView } from "./StoreView.ts"

/** Sorts after every namespace. */
const lastPath = "~"

export class Voucher {
  readonly #others: ReadonlyArray<Seat>
  readonly #store: StoreView
  readonly #local: LocalCopy
  #isVouchedFor = false
  /** Whether an incomplete copy had rows to lose, and no complete one could vouch, when they were last asked. */
  #hasRowsAtRisk = false
  #seat: Seat | undefined

  /** `others` are the active holders apart from the primary. */
  constructor(others: ReadonlyArray<Seat>, store: StoreView, local: LocalCopy) {
    this.#others = others
    this.#store = store
    this.#local = local
  }

  get mayWrite(): boolean {
    return this.#isVouchedFor || this.#local.verification === undefined
  }

  /** Whether writes wait for a fill, or for the verification. */
  get isPaused(): boolean {
    return !this.mayWrite && this.#hasRowsAtRisk
  }

  /** A complete copy that must accept each batch before an incomplete one gets it. */
  get seat(): Seat | undefined {
    return this.#local.verification === undefined ? undefined : this.#seat
  }

  #askOthers<A>(request: Request<A>): Effect.Effect<ReadonlyArray<A>, KvError> {
    return Effect.forEach(this.#others, ({ node }) => this.#store.call(node, request))
  }

  /** Looks for a complete copy, and updates `isPaused`. */
  readonly find: Effect.Effect<void, KvError> = Effect.gen({ self: this }, function*() {
    const wasPaused = this.isPaused
    const complete = (yield* this.#askOthers((peer) => peer.KvState({}))).map(isComplete)
    if (complete.includes(true)) {
      if (complete.includes(false)) this.#seat = this.#others[complete.indexOf(true)]
      this.#isVouchedFor = true
    } else {
      const ranges = yield* this.#askOthers((peer) => peer.KvRange({ after: lastPath }))
      this.#hasRowsAtRisk = ranges.some(({ totals }) => totals.rows > 0)
    }
    if (this.isPaused !== wasPaused) this.#store.nudge()
  })

  /** If no other copy has rows to lose, a count must do instead. It stops reads, so it waits for a write. */
  readonly findOrCount: Effect.Effect<void, KvError> = Effect.gen({ self: this }, function*() {
    yield* this.find
    if (this.mayWrite || this.isPaused) return

    yield* this.#local.countRows("countOnce")
    this.#isVouchedFor = true
  })
}
