/** Applies the embedded store's operations to one node's `JobTable`. Each operation reads and writes in one step, so
 * concurrent claims, merges and repairs cannot overwrite each other. PURE.
 *
 * The database thread loads this module, so it must not import Effect. */
import type * as Job from "./Job.ts"
import * as JobRecord from "./JobRecord.ts"
import type { JobTable, Total } from "./JobTable.ts"
import * as WorkflowJobs from "./WorkflowJobs.ts"

type Record = JobRecord.JobRecord

/** The result of merging a record. `stored`: this node now has that version. `missing`: the record must be sent again
 * with its element. `full`: this node's disk is full. If this node has a newer version, the result is that record. */
export type Merged = "stored" | "missing" | "full" | Record

export interface Claimed {
  /** Running jobs with their elements, and jobs that turned out to have no attempts left. */
  readonly records: ReadonlyArray<Record>
  /** When the next job is due, or undefined if the queue is now empty. */
  readonly nextRunAt: number | undefined
}

export interface Options {
  readonly self: string
  /** The maximum number of unfinished jobs on this node, including copies. */
  readonly maxPending: number
  /** The maximum number of succeeded jobs to keep. Beyond this limit, older jobs expire early. */
  readonly maxSucceeded: number
}

export const defaultLimits = { maxPending: 1_000_000, maxSucceeded: 1_000_000 }

/** The limit on the total length of the elements that one claim returns. */
const maxClaimedLength = 4 * 1024 * 1024
const expiryBatch = 1000
/** A timestamp that is further in the future than this came from a wrong clock. */
const maxSkewMs = 10_000
const actions = { retry: JobRecord.retry, cancel: JobRecord.cancel, none: undefined }

export type Operation = keyof Ledger
export type Input<K extends Operation> = Parameters<Ledger[K]>[0]
export type Output<K extends Operation> = ReturnType<Ledger[K]>
export type Command = readonly [operation: Operation, input: unknown]

export const execute = (ledger: Ledger, [operation, input]: Command): unknown => ledger[operation](input as never)

const keyOf = (group: string, { queue, state }: Pick<Total, "queue" | "state">): string => `${state} ${group} ${queue}`

export class Ledger {
  readonly #table: JobTable
  readonly #options: Options
  readonly #totals = new Map<string, Total>()
  /** Caches the jobs that are running on this node, to avoid reading them again when they settle. */
  readonly #running = new Map<string, Record>()
  #pending = 0
  /** An upper bound on the `updatedAt` of this node's waiting jobs, and the time that has passed since it last rose. */
  #latest = { at: Infinity, elapsedMs: 0 }

  constructor(table: JobTable, options: Options) {
    this.#table = table
    this.#options = options
    for (const total of table.totals()) this.#count(total)
  }

  #count(change: Total): void {
    const key = keyOf(change.group, change)
    const before = this.#totals.get(key)
    const count = (before?.count ?? 0) + change.count
    if (count === 0) this.#totals.delete(key)
    else this.#totals.set(key, { ...change, count, workflows: (before?.workflows ?? 0) + change.workflows })
    if (JobRecord.isPending(change)) this.#pending += change.count
  }

  #tally(record: Record, count: number, isWorkflow: boolean): void {
    const { queue, state } = record
    this.#count({ group: JobRecord.groupOf(record), queue, state, count, workflows: isWorkflow ? count : 0 })
  }

  /** Asks the table about a stored job only if its total has both kinds. */
  #isWorkflow(stored: Record): boolean {
    const { count, workflows = 0 } = this.#totals.get(keyOf(JobRecord.groupOf(stored), stored)) ?? {}
    return workflows > 0 && (workflows === count || this.#table.isWorkflow(stored.id))
  }

  #put(before: Record | undefined, next: Record): Record {
    const wasWorkflow = before !== undefined && this.#isWorkflow(before)
    const isWorkflow = WorkflowJobs.isMarked(next) ||
      (next.element === undefined ? wasWorkflow : WorkflowJobs.isElement(next.element))
    const after = isWorkflow && next.state === "succeeded" ? { ...next, error: WorkflowJobs.successMark } : next

    this.#table.put(after)
    if (this.#isRunningHere(after)) this.#running.set(after.id, JobRecord.withoutElement(after))
    else this.#running.delete(after.id)
    if (after.state === "waiting" && after.holders[0] === this.#options.self && after.updatedAt > this.#latest.at) {
      this.#latest = { at: after.updatedAt, elapsedMs: 0 }
    }
    if (before !== undefined) this.#tally(before, -1, wasWorkflow)
    this.#tally(after, 1, isWorkflow)
    return after
  }

  #remove(record: Record): void {
    this.#tally(record, -1, this.#isWorkflow(record))
    this.#table.remove(record.id)
    this.#running.delete(record.id)
  }

  #withElement(record: Record): Record {
    return { ...record, element: this.#table.element(record.id) }
  }

  #isRunningHere({ holders, state }: Record): boolean {
    return state === "running" && holders[0] === this.#options.self
  }

  #jobsOf({ count, group, queue, state }: Total): Array<Record> {
    return this.#table.select({ groups: [group], queue, state, limit: count })
  }

  /** Requeues the jobs that are recorded as running on this node, except those that really are. Returns the queues in
   * which this node has unfinished jobs. */
  recover({ except, now }: { readonly now: number; readonly except: ReadonlyArray<string> }): Array<string> {
    const own = this.totals().filter((total) =>
      JobRecord.isPending(total) && JobRecord.holdersOf(total.group)[0] === this.#options.self
    )
    const claimed = new Set(except)
    for (const record of own.flatMap((total) => total.state === "running" ? this.#jobsOf(total) : [])) {
      if (!claimed.has(record.id)) this.#put(record, JobRecord.recover(record, now))
    }
    return own.map(({ queue }) => queue)
  }

  /** Records that the node is running at `now`. If it has not been since `staleBefore`, this first holds the unfinished
   * jobs that it shares with other nodes, because they may have finished and expired there in the meantime. */
  checkIn(
    { now, seenAt, staleBefore }: {
      readonly now: number | undefined
      readonly seenAt: number
      readonly staleBefore: number
    }
  ): { readonly held: number; readonly hasRoom: boolean } {
    const lastSeenAt = Math.max(seenAt, this.#table.seenAt())
    let held = 0
    for (const total of lastSeenAt < staleBefore ? this.totals() : []) {
      const holders = JobRecord.holdersOf(total.group)
      if (!JobRecord.isPending(total) || holders.length === 1 || JobRecord.isHeld({ holders })) continue
      for (const record of this.#jobsOf(total)) {
        if (record.updatedAt >= staleBefore || this.#running.has(record.id)) continue
        const stopped = this.#isRunningHere(record) ? JobRecord.recover(record, record.updatedAt) : record
        this.#put(record, JobRecord.hold(stopped, this.#options.self))
        held++
      }
    }
    this.#table.setSeenAt(now ?? lastSeenAt)
    return { held, hasRoom: this.#table.hasRoom() }
  }

  /** Makes jobs due that a wrong clock has postponed. A job's due time is not trusted if the job was last updated in
   * the future. It is due once its delay has passed, as measured by adding up `elapsedMs`. Returns the jobs' queues. */
  correct({ elapsedMs, now }: { readonly now: number; readonly elapsedMs: number }): Array<string> {
    if (this.#latest.at <= now + maxSkewMs) {
      this.#latest.elapsedMs = 0
      return []
    }
    const postdated = this.#table.newerThan({ owner: this.#options.self, time: now + maxSkewMs, limit: 10_000 })
    const due = postdated.filter(({ runAt, updatedAt }) => runAt - updatedAt <= this.#latest.elapsedMs)
    for (const record of due) this.#put(record, JobRecord.retry(record, now) ?? record)
    const at = Math.max(now, ...postdated.map(({ updatedAt }) => updatedAt))
    this.#latest = { at, elapsedMs: this.#latest.elapsedMs + elapsedMs }
    return [...new Set(due.map(({ queue }) => queue))]
  }

  add(record: Record): "added" | "duplicate" | "QueueFull" | "DiskFull" {
    const stored = this.#table.get(record.id)
    if (stored !== undefined && !JobRecord.isHeld(stored)) return "duplicate"
    if (this.#pending >= this.#options.maxPending) return "QueueFull"
    if (!this.#table.hasRoom()) return "DiskFull"
    this.#put(stored, record)
    return "added"
  }

  /** Stores each record that is newer than this node's version. Returns `added` instead of `stored` for a new job. */
  merge({ now, records }: { readonly now: number; readonly records: ReadonlyArray<Record> }): Array<Merged | "added"> {
    return records.map((record) => {
      let stored = this.#table.get(record.id)
      if (stored !== undefined && JobRecord.isHeld(record)) return "stored"
      // Nodes do not replicate held jobs, so the sender vouches for this one.
      if (stored?.createdAt === record.createdAt && JobRecord.isHeld(stored)) {
        stored = this.#put(stored, JobRecord.unhold(stored))
      }
      if (stored !== undefined) {
        const order = JobRecord.compare(record, stored)
        if (order === 0) return "stored"
        if (order < 0) return JobRecord.needsElement(record, stored) ? this.#withElement(stored) : stored
      }
      if (JobRecord.needsElement(stored, record)) {
        if (record.element === undefined) return "missing"
        if (!this.#table.hasRoom()) return "full"
      }
      // A node always stores a claim before sending it. If a record says that the job is running here but this node has
      // not stored that claim, an earlier process made it, so requeue the job.
      const next = this.#isRunningHere(record) ? JobRecord.recover(record, now) : record
      // A held job can only come from the database of a node that this one has replaced.
      this.#put(stored, JobRecord.isHeld(next) ? JobRecord.hold(JobRecord.unhold(next), this.#options.self) : next)
      return stored === undefined ? "added" : "stored"
    })
  }

  claim(
    { limit, maxAttempts, now, queue }: {
      readonly now: number
      readonly queue: string
      readonly limit: number
      readonly maxAttempts: number
    }
  ): Claimed {
    const records: Array<Record> = []
    let length = 0
    for (const record of this.#table.waiting({ owner: this.#options.self, queue, limit: limit + 1 })) {
      if (record.runAt > now || records.length === limit || length > maxClaimedLength) {
        return { records, nextRunAt: record.runAt }
      }
      const claimed = this.#withElement(this.#put(record, JobRecord.claim(record, now, maxAttempts)))
      length += claimed.element?.length ?? 0
      records.push(claimed)
    }
    return { records, nextRunAt: undefined }
  }

  /** Records how an attempt ended. A success counts even if another node has since taken over the job. */
  settle(
    { attempts, generation, id, now, outcome }: Pick<Record, "attempts" | "generation" | "id"> & {
      readonly now: number
      readonly outcome: JobRecord.Outcome
    }
  ): Record | undefined {
    const record = this.#running.get(id) ?? this.#table.get(id)
    if (record?.generation !== generation) return undefined
    const applies = outcome._tag === "Succeeded"
      ? JobRecord.isPending(record)
      : this.#isRunningHere(record) && record.attempts === attempts
    return applies ? this.#put(record, JobRecord.settle(record, now, outcome)) : undefined
  }

  change(
    { action, id, now }: { readonly now: number; readonly id: string; readonly action: "retry" | "cancel" | "none" }
  ): { readonly record: Record; readonly changed: boolean } | undefined {
    const record = this.#table.get(id)
    if (record === undefined) return undefined
    const next = actions[action]?.(record, now)
    return next === undefined ? { record, changed: false } : { record: this.#put(record, next), changed: true }
  }

  /** Assigns new holders to the jobs that are still in `group`. A job that is running on this node keeps its owner. */
  move(
    { group, holders, ids, now }: {
      readonly now: number
      readonly ids: ReadonlyArray<string>
      readonly group: string
      readonly holders: ReadonlyArray<string>
    }
  ): Array<Record> {
    return ids.flatMap((id) => {
      const record = this.#table.get(id)
      if (record === undefined || JobRecord.groupOf(record) !== group) return []
      if (this.#isRunningHere(record) && holders[0] !== this.#options.self) return []
      return [this.#put(record, JobRecord.move(record, now, holders))]
    })
  }

  /** Deletes the records that have not changed since they were read. */
  drop(records: ReadonlyArray<Record>): void {
    for (const record of records) {
      const stored = this.#table.get(record.id)
      if (stored !== undefined && JobRecord.compare(stored, record) === 0) this.#remove(stored)
    }
  }

  find({ id, withElement }: { readonly id: string; readonly withElement: boolean }): Record | undefined {
    const record = this.#table.get(id)
    return record !== undefined && withElement ? this.#withElement(record) : record
  }

  page(query: Parameters<JobTable["page"]>[0]): Array<Record> {
    return this.#table.page(query)
  }

  totals(_?: undefined): Array<Total> {
    return [...this.#totals.values()]
  }

  list({ filter, groups }: { readonly filter: Job.Filter; readonly groups: ReadonlyArray<string> }): Array<Record> {
    const { after, idPrefix, limit } = filter
    let newest: Array<Record> = []
    const seen = new Set<string>()
    const queues = filter.queues && new Set(filter.queues)
    for (const { count, queue, state, workflows } of this.#totals.values()) {
      if ((filter.queue ?? queue) !== queue || queues?.has(queue) === false) continue
      if (filter.states?.includes(state) === false) continue
      const hidesWorkflows = filter.hidesWorkflows === true && WorkflowJobs.isHidden({ state, held: filter.held })
      // The table would have to read every hidden job to find that there is no other.
      if ((hidesWorkflows && workflows === count) || seen.has(`${state} ${queue}`)) continue
      seen.add(`${state} ${queue}`)
      const found = this.#table.select({ queue, state, groups, after, hidesWorkflows, idPrefix, limit })
      newest = newest.concat(found).sort(JobRecord.newestFirst).slice(0, limit)
    }
    return newest
  }

  /** Returns one entry for each queue and state in each group. */
  counts(groups: ReadonlyArray<string>): Array<Job.Counts> {
    return this.totals().filter(({ group }) => groups.includes(group)).map(
      ({ count, group, queue, state, workflows }) => {
        const [next] = state === "waiting" ? this.#table.waiting({ owner: this.#options.self, queue, limit: 1 }) : []
        const none = { waiting: 0, running: 0, succeeded: 0, dead: 0, cancelled: 0 }
        if (JobRecord.isHeld({ holders: JobRecord.holdersOf(group) })) return { queue, ...none, held: count }
        return { queue, ...none, [state]: count, ...WorkflowJobs.countHidden(state, workflows), nextRunAt: next?.runAt }
      }
    )
  }

  /** Deletes a batch of the jobs that finished at or before the given times. Returns whether it deleted any. */
  expire(times: { readonly finished: number; readonly dead: number }): boolean {
    const totals = this.totals().filter((total) => !JobRecord.isPending(total)).sort((a, b) => b.count - a.count)
    const succeeded = totals.reduce((sum, { count, state }) => state === "succeeded" ? sum + count : sum, 0)
    const excess = Math.min(succeeded - this.#options.maxSucceeded, expiryBatch)
    for (const { queue, state } of totals) {
      const time = state === "dead" ? times.dead : times.finished
      const expired = state === "succeeded" && excess > 0
        ? this.#table.olderThan({ queue, state, time: Number.MAX_SAFE_INTEGER, limit: excess })
        : this.#table.olderThan({ queue, state, time, limit: expiryBatch })
      for (const record of expired) this.#remove(record)
      if (expired.length > 0) return true
    }
    return false
  }
}
