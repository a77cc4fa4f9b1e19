/** Tracks read leases and the store's clock from ping responses.
 * Times are monotonic, in milliseconds. PURE.
 *
 * A response to a ping is a lease: the responder lets no term start without the caller until it has expired.
 * Invariants: K4 (a holder serves reads only while it has a lease, apart from those that ask for the local copy). */
import * as Bounded from "../../os/Bounded.ts"
import type * as Layout from "./Layout.ts"
import * as Majority from "./Majority.ts"

export type Response =
  | {
    readonly _tag: "Answered"
    readonly promised: number
    readonly offset: number
    readonly isVerified: boolean
    /** The lease that the ping asked for. */
    readonly leaseMs: number
  }
  /** Its process has ended, or its node no longer has the copy. */
  | { readonly _tag: "Gone" }
  | { readonly _tag: "Silent" }

export interface Ping {
  readonly copy: string
  readonly leaseMs?: number | undefined
}

/** When a ping was sent, and when it ended. */
interface Timing {
  readonly askedAt: number
  readonly now: number
}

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
  readonly leasedUntil: number
  readonly promised: number
}

/** Denies leases to some copies, on behalf of a proposed term. */
export interface Revocation {
  readonly copies: ReadonlyArray<string>
  readonly term: number
}

/** The longest lease. After a holder's crash, writes pause until its lease has expired. */
export const leaseMs = 3000
/** Leaves the ping of the next second 300 ms. A holder asks for it while its pings have lately needed half of that. */
export const short = { leaseMs: 1300, renewalMs: 1150, afterMs: 30_000 }
/** How long a holder that was replaced still counts as unreachable, unless it answers a ping. */
const silenceMs = 30_000
const maxSkewMs = 2000
const maxContacts = 64

/** Takes the lower of two middle values, because a clock that is ahead would delete keys. */
export const median = (values: ReadonlyArray<number>): number | undefined =>
  values.toSorted((a, b) => a - b)[(values.length - 1) >> 1]

export class Contacts {
  readonly #contacts = new Map<string, Contact>()
  /** When the lease of each copy expires. */
  readonly #grants = new Map<string, number>()
  readonly #revocations = new Set<Revocation>()
  readonly #startedAt: number
  /** When a lease was last renewed too late for a short one. */
  #lateAt: number
  /** The store's time minus monotonic time. */
  offset: number | undefined
  /** Whether this node's clock matched the store's when they were last compared. */
  #isClockRight = true

  constructor(now: number) {
    this.#startedAt = now
    this.#lateAt = now
  }

  /** The lease to ask for. */
  wantedLeaseMs(now: number): number {
    return now < this.#lateAt + short.afterMs ? leaseMs : short.leaseMs
  }

  /** Answers a copy's ping with a promise. The answer is a lease unless that promise is above the copy's term. */
  grant({ copy, leaseMs: wantedMs = leaseMs }: Ping, promised: number, now: number): number {
    const terms = [...this.#revocations].filter(({ copies }) => copies.includes(copy)).map(({ term }) => term)
    const expiry = Math.max(this.#expiryOf(copy), now + wantedMs)
    if (terms.length === 0) Bounded.set(this.#grants, copy, expiry, maxContacts)
    return Math.max(promised, ...terms)
  }

  /** An earlier process may have granted a lease just before this one started. */
  #expiryOf(copy: string): number {
    return this.#grants.get(copy) ?? this.#startedAt + leaseMs
  }

  /** Stops renewing the copies' leases until `restore`, and returns when the last one expires. */
  revoke(revocation: Revocation): number {
    this.#revocations.add(revocation)
    return Math.max(...revocation.copies.map((copy) => this.#expiryOf(copy)))
  }

  restore(revocation: Revocation): void {
    this.#revocations.delete(revocation)
  }

  /** A holder that is active in a new term is running again. */
  admit({ active }: Layout.Layout): void {
    for (const { copy } of active) {
      if (this.#contacts.get(copy)?.response._tag !== "Answered") this.#contacts.delete(copy)
    }
  }

  record({ copy, node }: Layout.Seat, response: Response, { askedAt, now }: Timing): void {
    const before = this.#contacts.get(copy)
    if (askedAt < (before?.askedAt ?? -Infinity)) return

    let contact: Contact = {
      answeredAt: -Infinity,
      leasedUntil: -Infinity,
      promised: 0,
      ...before,
      node,
      response,
      askedAt
    }
    if (response._tag === "Answered") {
      if (now > (before?.askedAt ?? askedAt) + short.renewalMs) this.#lateAt = now
      contact = {
        ...contact,
        answeredAt: askedAt,
        leasedUntil: askedAt + response.leaseMs,
        promised: response.promised
      }
    }
    Bounded.set(this.#contacts, copy, contact, maxContacts)
  }

  silent(now: number): ReadonlyArray<Layout.Seat> {
    return [...this.#contacts].filter(([, { answeredAt, askedAt, response }]) =>
      response._tag === "Silent" && askedAt > answeredAt + leaseMs && now < askedAt + silenceMs
    ).map(([copy, { node }]) => ({ copy, node }))
  }

  isAnswering({ copy }: Layout.Seat): boolean {
    return this.#contacts.get(copy)?.response._tag === "Answered"
  }

  /** Also true until the holder has been asked. */
  mayBeVerified({ copy }: Layout.Seat): boolean {
    const response = this.#contacts.get(copy)?.response
    return response === undefined || (response._tag === "Answered" && response.isVerified)
  }

  /** Whether no later term can have started. */
  hasLease({ layout, own }: Tenure, now: number): boolean {
    const isLeased = (contact: Contact | undefined): boolean =>
      contact !== undefined && contact.promised <= layout.term && now < contact.leasedUntil
    return Majority.count(
      layout,
      ({ copy }) => copy === own || isLeased(this.#contacts.get(copy)) ? "present" : "missing"
    ).hasQuorum
  }

  /** Until when no later term can have started, unless another response arrives. It looks at most `leaseMs` ahead. */
  leaseEnd(tenure: Tenure, now: number): number {
    const expiries = tenure.layout.active.flatMap(({ copy }) => this.#contacts.get(copy) ?? [])
      .map(({ leasedUntil }) => leasedUntil)
    return Math.min(now + leaseMs, ...[now, ...expiries].filter((at) => at >= now && !this.hasLease(tenure, at)))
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
