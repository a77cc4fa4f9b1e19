/** Lets the transactions in one line share a commit. Each runs on the results of those before it, and the commit has all
 * of their checks and writes, in order. None returns before that commit, so they take effect together, in the line's order.
 *
 * Invariants: M5 (a shared commit is within the limits of one transaction, and is sent even if its line stalls). */
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import { apply, type Content } from "./Attempt.ts"
import * as Commits from "./Commits.ts"
import type * as Confirmed from "./Confirmed.ts"
import type { Contention, Store, Verdict } from "./Contention.ts"

/** One transaction's part of a commit. */
export interface Part {
  /** The values that the store must confirm. */
  readonly reads: ReadonlyMap<string, Confirmed.Value>
  readonly writes: ReadonlyArray<KvLink.Change>
  readonly budget: Commits.Budget
}

export interface Options extends Pick<Store, "now"> {
  readonly confirmed: Confirmed.Confirmed
  readonly contention: Contention
  /** When the first member's attempt began. */
  readonly beganAt: number
  readonly isInLine: boolean
}

/** Bounds the transactions that one `unavailable` leaves in doubt. */
const maxMembers = 64
/** How long the first member waits for others. */
const openMs = 20

const versionOf = (value: Confirmed.Value): string | null => value._tag === "Found" ? value.version : null

const toValue = (content: Content, version: string): Confirmed.Value =>
  content === undefined
    ? { _tag: "Missing" }
    : { _tag: "Found", value: content.value, metadata: content.metadata, version }

/** Only the store knows the result of an increment without a read, and whether an expiration has passed. */
const predict = (before: Content | "unknown", change: KvLink.Change): Content | "unknown" => {
  if (change._tag === "Delete") return undefined
  if (change.expiresAt !== undefined) return "unknown"
  if (change._tag === "Put") return change
  if (before === "unknown") return before

  try {
    return apply(before, change)
  } catch {
    return "unknown" // The store will refuse the commit, and say why.
  }
}

export class SharedCommit {
  readonly #options: Options
  readonly #reads = new Map<string, Confirmed.Value>()
  readonly #writes: Array<KvLink.Change> = []
  /** What the members' writes leave in each key. */
  readonly #results = new Map<string, Content | "unknown">()
  readonly #budget = new Commits.Budget()
  readonly #verdict = Promise.withResolvers<Verdict>()
  #members = 0
  #isSent = false
  #timer: ReturnType<typeof setTimeout> | undefined

  constructor(options: Options) {
    this.#options = options
  }

  get contention(): Contention {
    return this.#options.contention
  }

  get isShared(): boolean {
    return this.#members > 1
  }

  get isFull(): boolean {
    return this.#members >= maxMembers
  }

  writesTo(key: string): boolean {
    return this.#results.has(key)
  }

  /** Returns the key's value after the members so far, if it is known. One that they wrote gets `version`. */
  find(key: string, version = ""): Confirmed.Value | undefined {
    if (!this.writesTo(key)) return this.#reads.get(key)

    const result = this.#results.get(key)
    return result === "unknown" ? undefined : toValue(result, version)
  }

  /** A transaction cannot follow the members if it has read a key as it was before their writes. */
  accepts({ budget, reads }: Part): boolean {
    const isCurrent = ([key, value]: readonly [string, Confirmed.Value]): boolean =>
      !this.writesTo(key) && versionOf(this.#reads.get(key) ?? value) === versionOf(value)
    return !this.#isSent && this.#budget.fits(budget) && reads.entries().every(isCurrent)
  }

  add({ budget, reads, writes }: Part): void {
    this.#members++
    this.#budget.absorb(budget)
    for (const [key, value] of reads) this.#reads.set(key, value)

    for (const change of writes) {
      const before = this.find(change.key) ?? "unknown"
      const content = before !== "unknown" && before._tag === "Missing" ? undefined : before
      this.#results.set(change.key, predict(content, change))
      this.#writes.push(change)
    }
  }

  /** Leaves it to a later member to send the commit. */
  wait(): Promise<Verdict> {
    this.#timer ??= setTimeout(() => this.#send(), openMs)
    return this.#verdict.promise
  }

  /** It is safe to repeat. */
  send(): Promise<Verdict> {
    this.#send()
    return this.#verdict.promise
  }

  #send(): void {
    if (this.#isSent) return
    this.#isSent = true
    if (this.#timer !== undefined) clearTimeout(this.#timer)
    this.#verdict.resolve(this.#commit())
  }

  async #commit(): Promise<Verdict> {
    const { beganAt, confirmed, contention, isInLine, now } = this.#options
    const checks = Array.from(this.#reads, ([key, value]) => ({ key, version: versionOf(value) }))
    for (const { key } of [...checks, ...this.#writes]) confirmed.forget(key)

    const verdict = await contention.commit({ checks, writes: this.#writes }, { isInLine, readMs: now() - beganAt })
    if (verdict._tag === "Conflict" || contention.hasClaimed) return verdict

    // No check would catch a wrong value under the right version, so the result of an increment is read from the store.
    const incremented = new Set(this.#writes.flatMap(({ _tag, key }) => _tag === "Increment" ? [key] : []))
    for (const key of this.#reads.keys()) {
      const value = incremented.has(key) ? undefined : this.find(key, verdict.version)
      if (value !== undefined) confirmed.set(key, value, now())
    }
    return verdict
  }
}
