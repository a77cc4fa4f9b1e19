/** Lets a node send its next submission before the last has been answered, so that a write does not wait for another's
 * round trip. Between distant nodes, a busy write would otherwise take four round trips instead of three.
 *
 * Each submission in flight has a session of its own for its receipt, and names its predecessor, so that retries cannot
 * change their order. Invariants: M5 (the submissions in flight are bounded). */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { Submission } from "./KvSchemas.ts"

export interface Flight extends Pick<Submission, "number" | "session"> {
  readonly lane: number
  readonly size: number
}

const maxFlights = 8
/** A submission costs far more than a write, so each should carry several. */
const intervalMs = 10
/** Beyond this size, the time goes to the disks. More submissions would only use up their deadlines in a queue. */
const maxOverlappedSize = 32 * 1024

export class Pipeline {
  /** The traits of the engine that took the last submission. */
  engine: { readonly sessionLength: number; readonly isPipelined: () => boolean } | undefined
  readonly #session: string
  readonly #now: () => number
  readonly #flights: Array<Flight> = []
  readonly #landed = Latch.makeUnsafe()
  #count = 0
  #suffix = ""
  #sentAt = -Infinity

  constructor(session: string, now: () => number) {
    this.#session = session
    this.#now = now
  }

  /** Waits until another submission may leave. */
  readonly awaitTurn: Effect.Effect<unknown> = Effect.suspend(() => {
    const flights = this.#flights
    // The callers that were just answered can then join it.
    if (flights.length === 0) return Effect.yieldNow

    const size = flights.reduce((sum, flight) => sum + flight.size, 0)
    const mayOverlap = flights.length < maxFlights && size <= maxOverlappedSize && this.engine?.isPipelined() === true
    if (!mayOverlap) return Effect.andThen(this.#landed.await, this.awaitTurn)

    const leftMs = Math.round(this.#sentAt + intervalMs - this.#now())
    return leftMs > 0 ? Effect.andThen(Effect.timeoutOption(this.#landed.await, leftMs), this.awaitTurn) : Effect.void
  })

  begin(size: number): Flight {
    const number = ++this.#count
    if (number % (this.engine?.sessionLength ?? Infinity) === 0) this.#suffix = `+${number}`

    const busy = new Set(this.#flights.map((flight) => flight.lane))
    let lane = 0
    while (busy.has(lane)) lane++

    const flight = { lane, number, size, session: this.#session + this.#suffix + (lane === 0 ? "" : `~${lane}`) }
    this.#flights.push(flight)
    this.#sentAt = this.#now()
    return flight
  }

  end(flight: Flight): Effect.Effect<unknown> {
    this.#flights.splice(this.#flights.indexOf(flight), 1)
    return this.#landed.release
  }

  /** The latest earlier submission that is still in flight. */
  predecessorOf(flight: Flight): Submission["after"] {
    const before = this.#flights[this.#flights.indexOf(flight) - 1]
    return before && { session: before.session, number: before.number }
  }

  /** Waits until a submission has no predecessor. */
  awaitFront(flight: Flight): Effect.Effect<void> {
    return Effect.whileLoop({
      while: () => this.#flights[0] !== flight,
      body: () => this.#landed.await,
      step: () => {}
    })
  }
}
