/** Connects an async body to its journal. A request is a promise, which never settles once its run has ended.
 *
 * A branch that awaits something other than a step is invisible, so the run may end without it. Its next request then
 * comes late. That is recorded, or sent as a signal, and later runs wait for it. */
import type * as Execution from "../Execution.ts"
import * as History from "../History.ts"
import { inMemoryMs, Journal, type Work } from "../Journal.ts"
import type { Ledger } from "../Ledger.ts"
import type { Demand, Request } from "../Requests.ts"

/** The body, its rollbacks, or one attempt of a step. */
export interface Frame {
  readonly counter: History.Counter
  readonly within?: Request | undefined
  /** Whether its steps may run after the body has ended. */
  readonly isRollback?: boolean | undefined
}

type Ask = Omit<Demand, "begin" | "resolve" | "within"> & { readonly begin?: (request: Request) => void }

const latePrefix = ".late "

export class Run {
  readonly journal: Journal
  /** Whether the body's promise has settled. */
  hasReturned = false
  /** The body's own open requests. */
  readonly #open = new Set<Request>()
  /** How late each request came in an earlier run, by its ID. */
  readonly #expected = new Map<string, number>()
  /** The passes of the journal for which the body's requests count as prompt. */
  #promptPasses = 2
  #resumedAt: number
  #timer: ReturnType<typeof setTimeout> | undefined
  #hasEnded = false
  #onIdle: (() => void) | undefined

  constructor(ledger: Ledger, unwind: (failure: Execution.Outcome) => void) {
    this.journal = new Journal(ledger, {
      work: () => this.#work(),
      hasActiveStep: () => false,
      undoCount: () => 0,
      unwind
    })
    this.#resumedAt = this.journal.now()
    for (const { name, outcome } of ledger.loaded.entries.values()) {
      if (name.startsWith(latePrefix)) this.#expected.set(name.slice(latePrefix.length), Number(Object(outcome).value))
    }
  }

  #work(): Work | undefined {
    this.#promptPasses = Math.max(0, this.#promptPasses - 1)
    if (this.#promptPasses > 0) return "computing"
    if (this.#hasEnded) return undefined
    if (this.#open.size === 0) return this.hasReturned ? undefined : "external"

    const patienceMs = this.#expected.values().reduce((most, ms) => Math.max(most, 2 * ms + inMemoryMs), 0)
    const leftMs = this.#resumedAt + patienceMs - this.journal.now()
    if (patienceMs === 0 || leftMs <= 0) return undefined
    clearTimeout(this.#timer)
    this.#timer = setTimeout(this.journal.wake, leftMs)
    return "background"
  }

  /** Gives the body's promises a turn of the event loop. */
  resume(): void {
    this.#promptPasses = 2
    this.#resumedAt = this.journal.now()
    this.journal.wake()
  }

  /** Notes that the body has come to a request, or to its end. */
  arrive(id: string): void {
    const { journal } = this
    const { address, began: { incarnation }, executions } = journal.ledger.options
    const name = latePrefix + id
    const outcome = { value: journal.now() - this.#resumedAt }
    const isLate = !this.#expected.delete(id) && (this.#promptPasses === 0 || journal.isClosed)
    if (isLate && journal.isClosed) {
      executions.send({ ...address, event: { _tag: "Signal", name, outcome, incarnation } })
        .catch((error: unknown) => console.error(`cannot wake the execution ${address.id}:`, error))
    } else if (isLate) journal.ledger.add({ kind: "timeout", name, at: journal.now(), outcome })
    this.resume()
  }

  ask({ isRollback, within }: Frame, { begin, ...demand }: Ask): Promise<History.Entry> {
    const { promise, resolve } = Promise.withResolvers<History.Entry>()
    const isOwn = within === undefined && isRollback !== true
    if (isOwn && this.#hasEnded) return promise
    if (isOwn) this.arrive(History.idOf(demand.name))
    if (this.journal.isClosed) return promise

    const request = this.journal.request({
      ...demand,
      within,
      begin: begin && (() => begin(request)),
      resolve: (entry) => {
        this.#open.delete(request)
        this.resume()
        resolve(entry)
        if (this.#open.size === 0) this.#onIdle?.()
      }
    })
    if (isOwn) this.#open.add(request)
    return promise
  }

  /** Withdraws the body's requests, and refuses new ones. After a success, the steps that it has not awaited still
   * run. */
  async endBody({ keepsSteps }: { readonly keepsSteps: boolean }): Promise<void> {
    this.#hasEnded = true
    for (const request of this.#open) {
      if (keepsSteps && request.begin !== undefined) continue
      this.#open.delete(request)
      this.journal.withdraw(request)
    }
    this.resume()
    if (this.#open.size > 0) await new Promise<void>((resolve) => this.#onIdle = resolve)
  }

  close(): void {
    clearTimeout(this.#timer)
  }
}
