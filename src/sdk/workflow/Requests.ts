/** The steps and waits that a body has asked for, and the order in which they get their stored outcomes.
 *
 * With unchanged code, each outcome is requested before its turn. After a deploy, one may never be, so the replay then
 * skips to the earliest requested outcome. */
import * as History from "./History.ts"
import type { Ledger } from "./Ledger.ts"

/** A step has `begin`. A wait has a deadline, a signal, or both. */
export interface Demand {
  readonly name: History.Name
  /** The activity that it is part of. */
  readonly within?: Request | undefined
  /** Starts the step's work, which ends with `Journal.finish`. */
  readonly begin?: (() => void) | undefined
  /** Returns the deadline of a wait that begins now. */
  readonly deadline?: ((now: number) => number) | undefined
  readonly findSignal?: (() => History.Entry | undefined) | undefined
  readonly resolve: (outcome: History.Entry) => void
}

export interface Request extends Demand {
  readonly id: string
  /** The outcome that led to it, if any. */
  readonly after: History.Entry | undefined
  /** The position of the last outcome of an earlier run that the body had seen by then. */
  readonly afterReplayed: number
  /** When it was made, in the execution's own time. See `Journal`. */
  readonly since: number
  /** Whether an earlier run has interrupted it. */
  readonly wasDropped: boolean
  /** Set once it has begun: a step's start, or a wait's deadline. */
  time: number | undefined
  /** The number of its own open requests. An activity that waits for one is not running. */
  inner: number
}

export class Requests {
  readonly open: Map<string, Request> = new Map()
  /** The outcome that was handed over last. */
  last: History.Entry | undefined
  readonly #ledger: Ledger
  readonly #queue: Array<History.Entry>
  /** The IDs of the stored outcomes that have been neither handed over nor withdrawn. */
  readonly #unreached: Set<string>
  /** The open requests that have a stored outcome. */
  readonly #answers = new Map<Request, History.Entry>()
  readonly #requested = new Set<string>()
  readonly #undoable: ReadonlyArray<string>
  readonly #undosStored: number
  readonly #lastStored: number
  #undosFound = 0
  #replayed = -Infinity
  #cursor = 0

  constructor(ledger: Ledger) {
    const stored = [...ledger.loaded.entries.values()].filter(({ count }) => count !== undefined)
    const outcomes = stored.filter((entry) => History.isOutcome(entry) && entry.parent === undefined)
    const undos = stored.filter(({ kind }) => kind === "undo")
    this.#ledger = ledger
    this.#queue = [...ledger.older.ordered, ...outcomes.sort(History.byPosition)]
    this.#unreached = new Set(this.#queue.map(History.idOf))
    this.#undoable = [...ledger.older.undoable, ...undos.map(({ name }) => name)]
    this.#undosStored = undos.reduce((most, { number = 0 }) => Math.max(most, number), 0)
    this.#lastStored = this.#queue.at(-1)?.position ?? 0
  }

  /** Whether the body has yet to ask for some stored outcomes. */
  get isBehind(): boolean {
    return this.#unreached.size > 0
  }

  add(demand: Demand, since: number): Request {
    const id = History.idOf(demand.name)
    const wasDropped = this.#ledger.find({ kind: "timeout", name: id }) !== undefined
    const time = demand.deadline && this.#ledger.find({ ...demand.name, kind: "timer" })?.until
    const request = {
      ...demand,
      id,
      after: this.last,
      afterReplayed: this.#replayed,
      since,
      wasDropped,
      time,
      inner: 0
    }
    // The entries of format 1 have negative positions. Its rules end once the body has gone beyond them.
    const isOlder = (this.last?.position ?? 0) <= 0 || (this.#due()?.position ?? 0) < 0
    const answer = this.#ledger.find(demand.name, isOlder)
    if (answer !== undefined) this.#answers.set(request, answer)
    this.open.set(id, request)
    this.#requested.add(id)
    if (demand.within !== undefined) demand.within.inner++
    return request
  }

  /** Returns whether it was open. */
  remove(request: Request): boolean {
    if (!this.open.delete(request.id)) return false
    this.#unreached.delete(request.id)
    this.#answers.delete(request)
    if (request.within !== undefined) request.within.inner--
    return true
  }

  /** Queues the outcomes of a commit. */
  append(entries: ReadonlyArray<History.Entry>): void {
    for (const entry of entries.filter(History.isOutcome)) {
      const id = History.idOf(entry)
      const request = this.open.get(id)
      this.#queue.push(entry)
      if (request !== undefined) this.#answers.set(request, entry)
      if (request !== undefined || entry.kind === "failure") this.#unreached.add(id)
    }
  }

  /** Whether the next stored outcome has not been requested. */
  get isStalled(): boolean {
    const due = this.#due()
    return due !== undefined && due.kind !== "failure" && !this.open.has(History.idOf(due))
  }

  #due(): History.Entry | undefined {
    let due = this.#queue[this.#cursor]
    while (due !== undefined && !this.#unreached.has(History.idOf(due))) due = this.#queue[++this.#cursor]
    return due
  }

  /** Finds the earliest outcome that has been requested. The outcomes after a failure are those of its compensations, so
   * they wait for it, unless the body has yet to find one. */
  findNext(): readonly [Request, History.Entry] | undefined {
    const due = this.#due()
    if (due?.kind === "failure" && this.findMissedUndo() === undefined) return undefined

    const request = due && this.open.get(History.idOf(due))
    if (due !== undefined && request !== undefined) return [request, due]
    let first: readonly [Request, History.Entry] | undefined
    for (const answer of this.#answers) {
      if (first === undefined || History.byPosition(answer[1], first[1]) < 0) first = answer
    }
    return first
  }

  /** Notes that the body itself gets an outcome. The replay no longer waits for earlier ones. */
  reach(entry: History.Entry): void {
    const { position = 0 } = entry
    this.last = entry
    if (position <= this.#lastStored) this.#replayed = Math.max(this.#replayed, position)
    while ((this.#queue[this.#cursor]?.position ?? Infinity) <= position) this.#cursor++
    this.#unreached.delete(History.idOf(entry))
  }

  /** Notes that the body has a compensation for an outcome, or for its start. */
  addUndo(of: History.Name | undefined, at: number): void {
    this.#ledger.add({ kind: "undo", name: of === undefined ? "" : History.idOf(of), at, number: ++this.#undosFound })
  }

  /** Finds a recorded compensation that the body lacks. New steps that were requested before its `position` may lead
   * to it. */
  findMissedUndo(): { readonly name: string; readonly position: number } | undefined {
    const { loaded, older } = this.#ledger
    const missed = this.#undoable.filter((id) => id !== "" && !this.#requested.has(id))
      .flatMap((id) =>
        older.entries.get(id) ?? loaded.entries.get(id) ?? this.#ledger.find({ kind: "undo", name: id }) ?? []
      )
    const last = missed.sort(History.byPosition).at(-1)
    if (last !== undefined) return { name: `the step ${History.abridge(last.name)}`, position: last.position ?? 0 }
    return this.#undosFound < this.#undosStored ? { name: "a step", position: -Infinity } : undefined
  }
}
