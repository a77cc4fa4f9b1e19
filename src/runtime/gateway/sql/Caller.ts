/** Gets each request applied at most once, wherever its database is open, and repeats it through the loss of a process
 * or a node.
 *
 * A commit has a receipt of each of its requests. A request names a commit that preceded it, so an owner knows whether
 * its receipts reach back far enough. No clock takes part in that.
 *
 * Invariants: Q2 (a request applies at most once), M5 (the table of positions and the retries are bounded). */
import * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import * as Bounded from "../../../os/Bounded.ts"
import * as Clock from "../../../os/Clock.ts"

export interface Options {
  readonly clock: Clock.Clock
  /** Starts the ID of each request. No other caller may ever use it. */
  readonly prefix: string
  /** Sends an attempt to the database's current owner. */
  readonly send: (request: SqlLink.Request, attempt: SqlLink.Attempt) => Promise<SqlLink.Reply>
  /** Reads the number of a database's latest commit from the store. */
  readonly readSeq: (namespace: string) => Promise<number | SqlLink.Failure>
}

interface Position {
  readonly seq: number | Promise<number | SqlLink.Failure>
  readonly at: number
  isPending: boolean
}

/** An older position is read again, because a retry could not reach back to it in a busy database. */
const freshMs = 1000
const maxPositions = 1024
/** No attempt begins later than this after the first failure. */
const patienceMs = 20_000
const minDelayMs = 10
const maxDelayMs = 500

const isTransient = ({ reason }: SqlLink.Failure): boolean => reason === "overloaded" || reason === "unavailable"

const inDoubt = ({ message }: SqlLink.Failure): SqlLink.Failure =>
  SqlLink.failure("unavailable", `${message}. If the request writes, it may have been applied`)

const outdated = SqlLink.failure("overloaded", "the database has changed too much since the request was sent")

export class Caller {
  readonly #options: Options
  readonly #positions = new Map<string, Position>()
  #count = 0

  constructor(options: Options) {
    this.#options = options
  }

  /** Keeps a position that is being read, or later requests would overtake those that are waiting for it. */
  #note(namespace: string, seq: number): void {
    if (this.#positions.get(namespace)?.isPending === true) return
    Bounded.set(this.#positions, namespace, { seq, at: this.#options.clock.now(), isPending: false }, maxPositions)
  }

  #findSeq(namespace: string): Position["seq"] {
    const { clock, readSeq } = this.#options
    const known = this.#positions.get(namespace)
    if (known !== undefined && (known.isPending || clock.now() < known.at + freshMs)) return known.seq

    const seq = readSeq(namespace)
    const position = { seq, at: clock.now(), isPending: true }
    void seq.then(() => position.isPending = false)
    Bounded.set(this.#positions, namespace, position, maxPositions)
    return seq
  }

  #cancel(namespace: string, id: string): void {
    const kind = "cancel"
    void this.#options.send({ namespace, kind, body: new Uint8Array() }, { id, kind, after: 0, isRetry: false })
  }

  /** Never rejects. `signal` ends a request that is still running, and its retries. It may have been applied by then. */
  async run(request: SqlLink.Request, signal?: AbortSignal): Promise<SqlLink.Done | SqlLink.Failure> {
    const { clock, send } = this.#options
    const { kind, namespace } = request
    const id = this.#options.prefix + (this.#count++).toString(36)
    /** The position of the first attempt whose outcome is unknown. */
    let doubtedAfter: number | undefined
    let deadline: number | undefined
    signal?.addEventListener("abort", () => this.#cancel(namespace, id))

    for (let delayMs = minDelayMs;; delayMs = Math.min(maxDelayMs, 2 * delayMs)) {
      const after = doubtedAfter ?? await this.#findSeq(namespace)
      if (signal?.aborted === true) return inDoubt(SqlLink.canceled)

      const isRetry = doubtedAfter !== undefined
      const reply = typeof after === "number"
        ? await send(request, { id, kind, after, isRetry })
        : SqlLink.failure("overloaded", after.message)
      if (reply._tag !== "Failure" && kind !== "upload") this.#note(namespace, reply.seq)
      if (reply._tag === "Done") return reply

      const failure = reply._tag === "Outdated" ? outdated : reply
      if (failure.reason === "unavailable" && typeof after === "number") doubtedAfter = after
      deadline ??= clock.now() + patienceMs
      const isFinal = !isTransient(failure) || (isRetry && reply._tag === "Outdated") || clock.now() >= deadline
      if (isFinal) return doubtedAfter === undefined ? failure : inDoubt(failure)
      await Clock.sleep(clock, delayMs)
    }
  }
}
