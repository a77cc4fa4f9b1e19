/** Runs a function against a binding, and commits its writes if nothing that it has read has changed.
 *
 * Its reads may be stale, or come from different moments. The primary therefore confirms every outcome, even a result
 * without writes or an error.
 *
 * Invariants: M5 (the attempts are bounded). */
import { Attempt } from "./Attempt.ts"
import { Confirmed } from "./Confirmed.ts"
import { Contention, type Store, type Verdict } from "./Contention.ts"
import { KvError } from "./KvError.ts"
import type * as Namespace from "./Namespace.ts"
import * as Operations from "./Operations.ts"
import { type Part, SharedCommit } from "./SharedCommit.ts"
import * as TransactionOwner from "./TransactionOwner.ts"
import { type Turn, Turns } from "./Turns.ts"

type Body<A> = (tx: Namespace.Transaction) => A | Promise<A>

const maxConflicts = 100
/** A turn begins with the values of the turn before it, unless they are older than this. */
const handoffMs = 50

/** The state that an instance's transactions on one binding share. */
interface Shared {
  readonly store: Store
  readonly turns: Turns<SharedCommit>
  readonly confirmed: Confirmed
}

/** One call of `transaction`, through all of its attempts. */
class Call {
  readonly #shared: Shared
  #contention: Contention
  #beganAt = 0
  /** Transactions that have lost together must meet in the same line again. */
  #lineKey: string | undefined
  #turn: Promise<Turn<SharedCommit>> | undefined
  /** The commit of the transactions ahead in the line, until this one has joined it or learned its verdict. */
  #earlier: SharedCommit | undefined
  /** The keys for which this attempt has read what `#earlier` will write. */
  readonly #borrowed = new Set<string>()
  /** Set once a shared commit has been refused, to find out whether this transaction was the cause. */
  #isAlone = false

  constructor(shared: Shared) {
    this.#shared = shared
    this.#contention = new Contention(shared.store)
  }

  #joinLine(key: string): Promise<Turn<SharedCommit>> {
    const { store, turns } = this.#shared
    this.#lineKey ??= key
    this.#turn ??= turns.take(this.#lineKey).then((turn) => {
      this.#beganAt = store.now()
      this.#earlier = turn.inherited
      return turn
    })
    return this.#turn
  }

  /** Its own members report a failure. */
  #sendEarlier(): Promise<Verdict | undefined> | undefined {
    return this.#earlier?.send().catch(() => undefined)
  }

  readonly #read = async (key: string, maxAgeMs: number | undefined): Promise<Operations.Result> => {
    const { confirmed, store, turns } = this.#shared
    if (this.#turn !== undefined || turns.isContended(key, store.now())) await this.#joinLine(key)

    const known = this.#earlier?.find(key)
    if (this.#earlier?.writesTo(key) === true) {
      if (known === undefined) await this.#sendEarlier()
      else this.#borrowed.add(key)
    }
    const ageMs = maxAgeMs ?? (this.#turn === undefined ? undefined : handoffMs)
    const guess = known ?? (ageMs === undefined ? undefined : confirmed.find(key, store.now() - ageMs))
    return guess ?? store.send({ _tag: "Get", key, allowsStale: true })
  }

  /** Adds an attempt to the earlier commit if it fits, or else to a new one that checks what that has written. Returns
   * undefined if the attempt has read writes that were not committed. */
  async #enlist(part: Part): Promise<SharedCommit | undefined> {
    const { confirmed, store: { now } } = this.#shared
    const earlier = this.#earlier
    const reads = new Map(part.reads.entries().filter(([key]) => !this.#borrowed.has(key)))
    const own = { ...part, reads }
    if (earlier !== undefined && !this.#isAlone && earlier.accepts(own)) {
      this.#earlier = undefined
      earlier.add(own)
      return earlier
    }

    const verdict = earlier && await this.#sendEarlier()
    this.#earlier = undefined
    if (earlier !== undefined && verdict?._tag === "Conflict") this.#contention = earlier.contention
    for (const key of this.#borrowed) {
      const value = verdict?._tag === "Committed" ? earlier?.find(key, verdict.version) : undefined
      if (value === undefined) return undefined
      reads.set(key, value)
    }

    const isInLine = this.#turn !== undefined
    const commit = new SharedCommit({ confirmed, now, isInLine, contention: this.#contention, beganAt: this.#beganAt })
    commit.add(own)
    return commit
  }

  /** Returns false if the function must run again. */
  async #commit(part: Part): Promise<boolean> {
    const { store, turns } = this.#shared
    const turn = await this.#turn
    const commit = await this.#enlist(part)
    if (commit === undefined) return false

    const passesOn = turn?.hasNext() === true && !this.#isAlone && !commit.isFull
    if (passesOn) {
      this.#turn = undefined
      turn.end(commit)
    }

    try {
      const verdict = await (passesOn ? commit.wait() : commit.send())
      const isContended = commit.isShared || commit.contention.hasClaimed
      if (isContended && this.#lineKey !== undefined) turns.noteContention(this.#lineKey, store.now())
      if (verdict._tag === "Committed") return true

      this.#contention = commit.contention
      await this.#joinLine(verdict.key)
    } catch (error) {
      if (!commit.isShared || !(error instanceof KvError) || error.retryable) throw error
      this.#isAlone = true
    }
    return false
  }

  async run<A>(body: Body<A>): Promise<A> {
    const { now } = this.#shared.store
    try {
      for (let conflicts = 0; conflicts < maxConflicts; conflicts++) {
        this.#beganAt = now()
        this.#borrowed.clear()
        const attempt = new Attempt({ read: this.#read, now })
        const [outcome] = await Promise.allSettled([(async () => body(attempt.tx))()])
        attempt.close()
        const { budget, failure, reads } = attempt
        if (failure?.isOfStore === true) throw failure.error

        const writes = outcome.status === "fulfilled" && failure === undefined ? attempt.writes : []
        if (!(await this.#commit({ budget, reads: new Map(reads), writes }))) continue

        if (outcome.status === "rejected") throw outcome.reason
        if (failure !== undefined) throw failure.error
        return outcome.value
      }
      throw new KvError(
        "condition-failed",
        `the transaction's keys changed under it ${maxConflicts} times: write a busy key only in transactions, which take turns`
      )
    } finally {
      // A failure to join the line has been thrown already.
      void this.#turn?.then((turn) => turn.end(this.#earlier), () => {})
    }
  }
}

export const make = (store: Store): Namespace.Transactional["transaction"] => {
  const shared = { store, turns: new Turns<SharedCommit>(), confirmed: new Confirmed() }
  const transaction: Namespace.Transactional["transaction"] = async (body, ...rest: ReadonlyArray<unknown>) => {
    if (typeof body !== "function") Operations.invalid("a transaction must be a function")
    // Calling a generator does not run its body, so the transaction would succeed without its writes.
    if (Object.prototype.toString.call(body).endsWith("GeneratorFunction]")) {
      Operations.invalid("a transaction cannot be a generator: use an async function, or KvNamespace.transaction")
    }
    // An ignored idempotency key would let a retry apply twice.
    if (rest.some((value) => value !== undefined)) {
      Operations.invalid("a transaction takes no options. To retry it safely, have it read and write a key for its ID")
    }
    return new Call(shared).run((tx) => body(TransactionOwner.mark(tx, transaction)))
  }
  return transaction
}
