/** Tracks read leases, peer exits and the store's clock from ping responses.
 * Times are monotonic, in milliseconds. PURE.
 *
 * A response to a ping is a lease: the responder lets no term start without the caller until it has expired.
 * Invariants: K4 (a holder serves reads only while it has a lease, or is cut off, and consistent reads only with a
 * lease). */
import * as Bounded from "../../os/Bounded.ts"
import * as Layout from "./Layout.ts"
import * as Majority from "./Majority.ts"

export type Response =
  | { readonly _tag: "Answered"; readonly promised: number; readonly offset: number; readonly isVerified: boolean }
  /** Its process has ended, or its node no longer has the copy. */
  | { readonly _tag: "Gone" }
  | { readonly _tag: "Silent" }

/** A term, and this node's copy in it. */
export interface Tenure {
  readonly layout: Layout.Layout
  readonly own: string | undefined
}

interface Contact {
  readonly node: string
  readonly response: Response
  readonly askedAt: number
  /** When the last ping that got an answer was sent. */
  readonly answeredAt: number
  readonly promised: number
  /** Whether it was gone while its lease lasted, so that it cannot have gone on without this holder. */
  readonly hasExited: boolean
}

export const leaseMs = 3000
/** How long a holder that was replaced still counts as unreachable, unless it answers a ping. */
const silenceMs = 30_000
const maxSkewMs = 2000
const maxContacts = 64

/** Takes the lower of two middle values, because a clock that is ahead would delete keys. */
export const median = (values: ReadonlyArray<number>): number | undefined =>
  values.toSorted((a, b) => a - b)[(values.length - 1) >> 1]

export class Contacts {
  readonly #contacts = new Map<string, Contact>()
  readonly #grants = new Map<string, number>()
  readonly #startedAt: number
  /** The store's time minus monotonic time. */
  offset: number | undefined
  /** Whether this node's clock matched the store's when they were last compared. */
  #isClockRight = true

  constructor(now: number) {
    this.#startedAt = now
  }

  grant(copy: string, now: number): void {
    Bounded.set(this.#grants, copy, now, maxContacts)
  }

  /** An earlier process may have granted a lease just before this one started. */
  leasedUntil(copies: ReadonlyArray<string>): number {
    return Math.max(...copies.map((copy) => (this.#grants.get(copy) ?? this.#startedAt) + leaseMs))
  }

  /** A holder that is active in a new term is running again. */
  admit({ active }: Layout.Layout): void {
    for (const { copy } of active) {
      if (this.#contacts.get(copy)?.response._tag !== "Answered") this.#contacts.delete(copy)
    }
  }

  record(
    { copy, node }: Layout.Seat,
    response: Response,
    { askedAt, now }: { readonly askedAt: number; readonly now: number }
  ): void {
    const before = this.#contacts.get(copy) ?? { askedAt, answeredAt: -Infinity, promised: 0, hasExited: false }
    if (askedAt < before.askedAt) return
    const hasExited = before.hasExited || (response._tag === "Gone" && now < before.answeredAt + leaseMs)
    const contact = response._tag === "Answered"
      ? { node, response, askedAt, answeredAt: askedAt, promised: response.promised, hasExited: false }
      : { ...before, node, response, askedAt, hasExited }
    Bounded.set(this.#contacts, copy, contact, maxContacts)
  }

  exited(): ReadonlyArray<string> {
    return [...this.#contacts].filter(([, { hasExited }]) => hasExited).map(([copy]) => copy)
  }

  silent(now: number): ReadonlyArray<Layout.Seat> {
    return [...this.#contacts].filter(([, { answeredAt, askedAt, response }]) =>
      response._tag === "Silent" && askedAt > answeredAt + leaseMs && now < askedAt + silenceMs
    ).map(([copy, { node }]) => ({ copy, node }))
  }

  isAnswering({ copy }: Layout.Seat): boolean {
    return this.#contacts.get(copy)?.response._tag === "Answered"
  }

  isVerified({ copy }: Layout.Seat): boolean {
    const response = this.#contacts.get(copy)?.response
    return response?._tag === "Answered" && response.isVerified
  }

  /** Whether no later term can have started, unless the holders that exited have restarted out of reach. */
  hasLease(tenure: Tenure, now: number): boolean {
    return this.#count(tenure, now, ({ hasExited }) => hasExited).hasMajority
  }

  /** Until when no later term can have started, unless another response arrives. It looks at most `leaseMs` ahead.
   *
   * A holder that exited counts again once it falls silent, because it may have restarted behind a partition. It then waits
   * for `leaseMs` after its start, which covers the last refusal. */
  leaseEnd(tenure: Tenure, now: number): number {
    const isGone = ({ hasExited, response }: Contact): boolean => hasExited && response._tag === "Gone"
    const expiries = Layout.voters(tenure.layout).flatMap(({ copy }) => this.#contacts.get(copy) ?? [])
      .flatMap(({ answeredAt, askedAt }) => [answeredAt + leaseMs, askedAt + leaseMs])
    const ends = [now, ...expiries].filter((at) => at >= now && !this.#count(tenure, at, isGone).hasMajority)
    return Math.min(now + leaseMs, ...ends)
  }

  #count(
    { layout, own }: Tenure,
    now: number,
    isGone: (contact: Contact) => boolean
  ): Majority.Count {
    return Majority.count(layout, ({ copy }) => {
      if (copy === own) return "present"

      const contact = this.#contacts.get(copy)
      if (contact === undefined) return "missing"

      const isLeased = contact.promised <= layout.term && now < contact.answeredAt + leaseMs
      const hasExited = isGone(contact) && now < contact.askedAt + leaseMs
      // Where an exit is not trusted, the holder's last lease still binds it, even after a restart.
      if (hasExited && (Majority.trustsExits(layout) || !isLeased)) return "exited"
      return isLeased ? "present" : "missing"
    })
  }

  /** Whether gossip agrees that the holders which could know of a later term cannot be asked. */
  isCutOff(others: ReadonlyArray<Layout.Seat>, term: number, now: number, isAlive: (node: string) => boolean): boolean {
    return others.every(({ copy, node }) => {
      const contact = this.#contacts.get(copy)
      if (contact === undefined || now >= contact.askedAt + leaseMs) return false
      return contact.response._tag === "Answered" ? contact.promised <= term : !isAlive(node)
    })
  }

  setClock(offset: number, ownOffset: number): void {
    this.offset = offset
    this.#isClockRight = Math.abs(offset - ownOffset) < maxSkewMs
  }

  /** Follows the median of all the holders' clocks. The store's own time breaks a tie. */
  adjustClock(others: ReadonlyArray<Layout.Seat>, ownOffset: number): void {
    const offsets = others.flatMap(({ copy }) => {
      const response = this.#contacts.get(copy)?.response
      return response?._tag === "Answered" ? [response.offset] : []
    })
    if (offsets.length < others.length || (others.length === 0 && !this.#isClockRight)) return
    const tieBreaker = others.length % 2 === 1 ? [this.offset ?? ownOffset] : []
    this.setClock(median([ownOffset, ...offsets, ...tieBreaker]) ?? ownOffset, ownOffset)
  }
}
