/** An execution's entries during one run, which holds its lock. New entries are stored in the order of their positions.
 *
 * A failure of the store must never become a step's result, so writes are repeated for as long as the run may last. */
import type { Transaction } from "../kv/Namespace.ts"
import type * as Execution from "./Execution.ts"
import type { Executions } from "./Executions.ts"
import * as Format1 from "./Format1.ts"
import * as History from "./History.ts"
import { LimitError, type Loaded, parse } from "./Records.ts"

/** A run must be repeated. Its job is retried, and nothing is lost. `message` is stored, so it quotes no data. */
export class Abandoned extends Error {
  override readonly name: string = "WorkflowAbandoned"
}

export interface Options {
  readonly executions: Executions
  readonly address: Execution.Address
  /** The record with the run's lock. */
  readonly began: Execution.Execution
  /** After this time, new steps are left to the next job, so that this one ends before its timeout. */
  readonly yieldAt: number
  /** Shortly before the call's timeout. */
  readonly stopAt: number
  /** Aborts with the call. */
  readonly signal: AbortSignal
}

/** With the entry that exceeds them, a batch still fits in one commit. */
const maxBatch = { entries: 400, bytes: 512 * 1024 }
const firstBackoffMs = 50

/** Throws unless the lock is still that of the run that `began`. */
export const requireLock = (
  began: Execution.Execution,
  current: Execution.Execution | undefined
): Execution.Execution => {
  if (current !== undefined && current.lock?.token === began.lock?.token) return current
  throw new Abandoned("another attempt has taken over the execution")
}

export class Ledger {
  readonly options: Options
  readonly loaded: Loaded
  readonly older: Format1.Converted
  /** The record as the run last saw it. */
  current: Execution.Execution
  /** The count of the signals that `loaded` has. */
  signals: number
  readonly #unsaved = new Map<string, History.Entry>()
  #position = 0

  constructor(options: Options, loaded: Loaded) {
    this.options = options
    this.loaded = loaded
    this.older = Format1.convert(options.began, loaded.entries)
    this.current = options.began
    this.signals = options.began.signals
    for (const { position = 0 } of loaded.entries.values()) this.#position = Math.max(this.#position, position)
  }

  static async open(options: Options): Promise<Ledger> {
    const { address, began, executions } = options
    const isFresh = began.runs === 1 && began.signals === 0 && began.payload !== undefined
    if (isFresh) return new Ledger(options, { entries: new Map(), keys: [], bytes: 0 })

    // If another attempt ends the execution meanwhile, it deletes the entries, and every step would run again.
    const loaded = await executions.load(began.incarnation)
    requireLock(began, await executions.read(address))
    return new Ledger(options, loaded)
  }

  get hasUnsaved(): boolean {
    return this.#unsaved.size > 0
  }

  get hasUnsavedOutcome(): boolean {
    return this.#unsaved.values().some(History.isOutcome)
  }

  /** The entry that is yet to be stored, if there is exactly one. */
  get loneUnsaved(): History.Entry | undefined {
    return this.#unsaved.size === 1 ? this.#unsaved.values().next().value : undefined
  }

  /** Finds a stored entry. In format 1, a repeated name had the first one's, so `sharesFirst` selects that rule. */
  find(name: History.Name, sharesFirst = false): History.Entry | undefined {
    const { attempt, count = 1, kind } = name
    const { entries } = this.older
    const mayBeOlder = entries.size > 0 && (count === 1 || sharesFirst)
    const older = mayBeOlder ? entries.get(History.idOf({ kind, name: name.name, attempt })) : undefined
    return older ?? this.loaded.entries.get(History.idOf(name))
  }

  /** Adds an entry to the next commit, unless one has its name. */
  add(fields: History.Entry): void {
    const id = History.idOf(fields)
    if (this.#unsaved.has(id) || this.find(fields) !== undefined) return
    this.#unsaved.set(id, { count: 1, ...fields, callId: this.options.began.lock?.job, position: ++this.#position })
  }

  /** Repeats an operation that is safe to repeat, until it succeeds or the run has to end. */
  async persist<A>(operation: () => Promise<A>): Promise<A> {
    const { executions, signal, stopAt } = this.options
    for (let delayMs = firstBackoffMs;; delayMs *= 2) {
      try {
        return await operation()
      } catch (error) {
        const isFinal = error instanceof Abandoned || error instanceof LimitError
        if (isFinal || signal.aborted || executions.now() + delayMs > stopAt) throw error
        await new Promise((resolve) => setTimeout(resolve, delayMs))
      }
    }
  }

  /** Makes one commit, and returns its entries. */
  async save(): Promise<ReadonlyArray<History.Entry>> {
    const { address, began, executions } = this.options
    const batch = new Map<History.Entry, string>()
    let bytes = 0
    for (const entry of this.#unsaved.values()) {
      const text = JSON.stringify(entry)
      batch.set(entry, text)
      bytes += Buffer.byteLength(text)
      if (bytes > maxBatch.bytes || batch.size === maxBatch.entries) break
    }

    let keys: ReadonlyArray<string> = []
    const write = (old: Execution.Execution | undefined, tx: Transaction): Execution.Execution => {
      keys = [...batch].flatMap(([entry, text]) => executions.putEntry(tx, began.incarnation, entry, text))
      return requireLock(began, old)
    }
    this.current = requireLock(began, await this.persist(() => executions.update(address, write, { hasLock: true })))

    this.loaded.keys.push(...keys)
    this.loaded.bytes += bytes
    for (const entry of batch.keys()) {
      this.#unsaved.delete(History.idOf(entry))
      this.loaded.entries.set(History.idOf(entry), entry)
    }
    return [...batch.keys()]
  }

  async loadSignals(): Promise<void> {
    const { incarnation, signals } = this.current
    await this.persist(() => this.options.executions.loadMore(incarnation, this.loaded))
    this.signals = signals
  }

  /** Reports the signals and interrupts that arrive between commits. It resolves when the instance begins to drain. */
  async follow(signal: AbortSignal, onChange: () => void): Promise<void> {
    const { address, began, executions: { keys, kv } } = this.options
    for await (const text of kv.watch(keys.execution(address), { signal })) {
      // A watch may be behind the run's own commits.
      const seen = parse(text)
      if (seen === undefined || seen.runs < began.runs) continue

      const { resumes, signals } = requireLock(began, seen)
      if (signals > this.current.signals || resumes > this.current.resumes) this.current = seen
      onChange()
    }
  }
}
