/** Pings the other holders once a second, and asks the master for a review when something is wrong. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import { Contacts, leaseMs, type Response, type Tenure } from "./Contacts.ts"
import * as Layout from "./Layout.ts"
import type { LocalCopy } from "./LocalCopy.ts"
import * as StoreView from "./StoreView.ts"

const pingTimeoutMs = 1000
const mergeWaitMs = 2000
/** Tells a new master about this copy, even if nothing is wrong. A review surveys all holders, so the primary's serves the
 * others too. */
const reviewIntervalMs = { primary: 10_000, other: 60_000 }

export class HolderPings {
  readonly contacts: Contacts
  /** Starts the next round early. */
  readonly wake: Latch.Latch = Latch.makeUnsafe()
  /** Releases its waiters whenever `lease` may have been extended. */
  readonly renewed: Latch.Latch = Latch.makeUnsafe()
  readonly #store: StoreView.StoreView
  readonly #local: LocalCopy
  #roundAt = -Infinity
  /** When the process last resumed after a pause. */
  #awakeSince = -Infinity

  constructor(store: StoreView.StoreView, local: LocalCopy) {
    this.#store = store
    this.#local = local
    this.contacts = new Contacts(store.now())
  }

  /** The store's time, in Unix milliseconds. */
  readonly now = (): number => Math.round(this.#store.now() + (this.contacts.offset ?? 0))

  #others(seats: ReadonlyArray<Layout.Seat>): ReadonlyArray<Layout.Seat> {
    return seats.filter(({ copy }) => copy !== this.#local.state?.copy)
  }

  #tenure(layout: Layout.Layout): Tenure {
    return { layout, own: this.#local.state?.copy }
  }

  #hasLease(layout: Layout.Layout): boolean {
    return !this.#local.isFenced && this.contacts.hasLease(this.#tenure(layout), this.#store.now())
  }

  /** The term of a copy that went on without the holders, and that they are now merging. */
  #divergedTerm({ active, diverged }: Layout.Layout): Layout.Layout | undefined {
    const { copy, isOpenSinceTerm, layout } = this.#local.state ?? {}
    const wasApart = layout?.active.every((seat) => !Layout.includes(active, seat.copy)) === true
    const isInformed = this.#store.now() < this.#store.reviewedAt + leaseMs
    return Layout.includes(diverged, copy) && isOpenSinceTerm === true && wasApart && isInformed ? layout : undefined
  }

  /** The term in which this copy may serve reads, if any. */
  get readable(): Layout.Layout | undefined {
    const store = this.#store
    const { layout, state, verification } = this.#local
    if (store.known === undefined || state?.history === undefined) return undefined

    // Most merges take a moment. During a longer one, each side keeps reading its own writes, as it did before they met.
    if (store.known.diverged.length > 0 && store.now() < store.knownSince + mergeWaitMs) return undefined
    if (layout === undefined) return this.#divergedTerm(store.known)

    // Checksums do not reveal a row that is missing or outdated, so an unverified copy is the last resort.
    if (verification !== undefined && this.#others(layout.active).some((seat) => this.contacts.mayBeVerified(seat))) {
      return undefined
    }
    if (this.#hasLease(layout)) return layout
    // After a pause, only the master can tell whether the other holders have been replaced.
    if (store.reviewedAt < this.#awakeSince) return undefined
    const others = this.#others(Layout.holders(layout))
    const term = this.#local.isFenced ? -1 : layout.term
    return this.contacts.isCutOff(others, term, store.now(), (node) => StoreView.isAlive(store.view, node))
      ? layout
      : undefined
  }

  /** For how long this copy is known to be current, without further news. A holder that is cut off or merging has no lease,
   * and decides for each read. */
  get lease(): Omit<KvLink.Lease, "pass"> | undefined {
    const layout = this.readable
    if (layout === undefined || this.#store.known?.diverged.length !== 0 || this.#local.isFenced) return undefined

    const now = this.#store.now()
    const until = this.contacts.leaseEnd(this.#tenure(layout), now)
    return until > now ? { term: layout.id, until, offset: this.contacts.offset ?? 0 } : undefined
  }

  /** The holders that were replaced for their silence, and that gossip says are running. The master passes them over
   * until they answer a ping. */
  #returning(layout: Layout.Layout): ReadonlyArray<Layout.Seat> {
    const { now, view } = this.#store
    return this.contacts.silent(now()).filter(({ copy, node }) =>
      !Layout.includes(Layout.holders(layout), copy) && StoreView.isAlive(view, node)
    )
  }

  #ping(seat: Layout.Seat): Effect.Effect<void> {
    const { copy, node } = seat
    const store = this.#store
    const askedAt = store.now()
    const ping = {
      copy: this.#local.state?.copy ?? "",
      knows: store.known?.id,
      leaseMs: this.contacts.wantedLeaseMs(askedAt)
    }
    return store.call(node, (peer) => peer.KvPing(ping), { timeoutMs: pingTimeoutMs, confirmsExit: true }).pipe(
      Effect.match({
        onFailure: ({ reason }): Response => ({ _tag: reason === "exited" ? "Gone" : "Silent" }),
        onSuccess: ({ isVerified = false, known, promised, wallTime, ...found }): Response => {
          store.learn(known)
          return found.copy === copy
            ? { _tag: "Answered", promised, offset: wallTime - store.now(), isVerified, leaseMs: ping.leaseMs }
            : { _tag: "Gone" }
        }
      }),
      Effect.map((response) => this.contacts.record(seat, response, { askedAt, now: store.now() }))
    )
  }

  readonly pingAll: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const store = this.#store
    const { layout } = this.#local
    if (store.now() > this.#roundAt + leaseMs) this.#awakeSince = store.now()
    this.#roundAt = store.now()
    if (layout === undefined) return
    const others = this.#others(Layout.holders(layout))
    const seats = [...others, ...this.#returning(layout)]
    yield* Effect.forEach(seats, (seat) => this.#ping(seat), { concurrency: "unbounded", discard: true })
    this.contacts.adjustClock(others, store.wallTime() - store.now())
    yield* this.renewed.release
  })

  readonly run: Effect.Effect<never> = Effect.forever(Effect.gen({ self: this }, function*() {
    const store = this.#store
    const began = store.now()
    this.#local.pace.pulse(began)
    this.wake.closeUnsafe()
    yield* this.pingAll
    const { layout, room } = this.#local
    const isWell = layout !== undefined && room > 0 &&
      (layout.active.length >= Layout.copies || layout.active.length >= StoreView.candidates(store.view).length) &&
      this.#hasLease(layout) &&
      this.#others(layout.active).every((seat) => this.contacts.isAnswering(seat))
    const reviewAt = store.reviewedAt + reviewIntervalMs[layout?.active[0]?.node === store.self ? "primary" : "other"]
    if (store.hasCopy && (!isWell || store.now() > reviewAt)) store.nudge()
    yield* Effect.timeoutOption(this.wake.await, StoreView.untilTick(store, began))
  }))
}
