/** Lets a start and its job share their work when both run in one instance. The start's commit takes the lock for the
 * job, and the job hands its result to the caller. A job that runs elsewhere takes that lock over, as from an earlier
 * attempt of its own, and its caller watches the store.
 *
 * Invariants: M5 (the reservations are bounded). Only the start's own job names a reservation, and only one attempt
 * gets it, so its token stays unique. */
import * as Bounded from "../../os/Bounded.ts"
import type * as Execution from "./Execution.ts"

type Stored = Execution.Execution | undefined

const maxReservations = 1000
/** A job that begins later than this would outlast its lock, so it takes a new one. */
export const maxWaitMs = 1000

export class Reservation {
  readonly token: string = crypto.randomUUID()
  /** Resolves with whether the store has acknowledged a start with this lock. */
  readonly stored: PromiseWithResolvers<boolean> = Promise.withResolvers()
  /** Resolves with the execution as its job has left it. That may never happen. */
  readonly concluded: PromiseWithResolvers<Stored> = Promise.withResolvers()
  readonly #timeoutMs: number

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs
  }

  lockFor(job: string, now: number): Execution.Lock {
    return { job, token: this.token, until: now + maxWaitMs + this.#timeoutMs }
  }
}

export class Reservations {
  /** How long the instance's last job could run. An instance that has had none reserves nothing. */
  timeoutMs: number | undefined
  /** By token. */
  readonly #open = new Map<string, Reservation>()

  open(): Reservation | undefined {
    if (this.timeoutMs === undefined) return undefined

    const reservation = new Reservation(this.timeoutMs)
    Bounded.set(this.#open, reservation.token, reservation, maxReservations)
    return reservation
  }

  take(token = ""): Reservation | undefined {
    const reservation = this.#open.get(token)
    this.#open.delete(token)
    return reservation
  }
}
