/** Runs jobs in virtual time. `JobRules` and `JobPolicy` decide each outcome, as they do on a node.
 *
 * Invariants: M5 (the records, and the attempts in one advance, are bounded). */
import * as Duration from "effect/Duration"
import * as JobLink from "../../contract/protocol/JobLink.ts"
import * as ScheduledCall from "../../contract/protocol/ScheduledCall.ts"
import * as TypedJobs from "../../contract/protocol/TypedJobs.ts"
import * as JobPolicy from "../../platform/jobs/JobPolicy.ts"
import { isFinished } from "../../platform/jobs/store/Job.ts"
import { isAbandoned } from "../../platform/jobs/store/JobRecord.ts"
import { retention } from "../../platform/jobs/store/StoreRules.ts"
import * as LogCapture from "../../runtime/executor/guest/LogCapture.ts"
import type { Result } from "../../runtime/gateway/jobs/JobCall.ts"
import * as JobRules from "../../runtime/gateway/jobs/JobRules.ts"
import type { JobRecord } from "./Records.ts"
import type { Timeline } from "./Timeline.ts"
import type { Version } from "./Versions.ts"

export type Stored = Omit<JobRecord, "state"> & { readonly state: JobRecord["state"] | "cancelled" }

export interface Entry {
  readonly version: Version
  readonly request: JobLink.Request
  /** The number of jobs before it that each enqueued the next without a delay. */
  readonly depth: number
  record: Stored
  expiresAt: number
}

interface Lane {
  readonly due: Set<Entry>
  running: number
}

const maxRecords = 100_000
const maxAttempts = 100_000
const maxDepth = 1000

export class MemoryQueue {
  isClosed = false
  readonly #timeline: Timeline
  readonly #deliver: (entry: Entry) => Promise<Result>
  readonly #entries = new Set<Entry>()
  readonly #finished = new Set<Entry>()
  readonly #byId = new Map<string, Entry>()
  readonly #lanes = new Map<string, Lane>()
  #started = { round: 0, attempts: 0 }

  constructor(timeline: Timeline, deliver: (entry: Entry) => Promise<Result>) {
    this.#timeline = timeline
    this.#deliver = deliver
  }

  list(): Array<JobRecord> {
    return Array.from(
      this.#entries,
      ({ record: { state, ...record } }) =>
        state === "cancelled" ? { ...record, state: "dead", isCancelled: true } : { ...record, state }
    )
  }

  isPending(id: string): boolean {
    return !isFinished(this.#byId.get(id)?.record.state ?? "dead")
  }

  offer(version: Version, id: string, request: JobLink.Request, delayMs = 0): void {
    if (this.#find(id) !== undefined) return
    const { body, headers, url: path } = request
    const parent = this.#byId.get(LogCapture.currentCall.getStore()?.head.callId ?? "")
    const depth = delayMs === 0 && parent?.record.runAt === this.#timeline.now() ? parent.depth + 1 : 0
    if (depth > maxDepth) return this.#giveUp(version, path, `${maxDepth} jobs in a row each enqueued the next at once`)
    if (!this.#makeRoom()) return this.#giveUp(version, path, `${maxRecords} jobs are waiting`)

    const record: JobRecord = {
      id,
      function: version.name,
      name: path.startsWith(TypedJobs.prefix) ? path.slice(TypedJobs.prefix.length) : undefined,
      schedule: headers.find(([name]) => name === ScheduledCall.cronHeader)?.[1],
      path,
      body: Buffer.from(body, "base64").toString(),
      state: "waiting",
      attempts: 0,
      runAt: 0,
      error: undefined
    }
    const entry = { version, request, depth, record, expiresAt: Infinity }
    this.#entries.add(entry)
    this.#byId.set(id, entry)
    this.#schedule(entry, delayMs)
  }

  /** Returns the state of the job that keeps an ID from a new job, if any. */
  inspect(id: string): Stored["state"] | undefined {
    const record = this.#find(id)?.record
    return record === undefined || isAbandoned(record) ? undefined : record.state
  }

  /** Adds a job in place of the finished one that has its ID, if any. */
  replace(version: Version, id: string, request: JobLink.Request, delayMs?: number): void {
    const old = this.#find(id)
    if (old !== undefined) {
      this.#byId.delete(id)
      this.#entries.delete(old)
      this.#finished.delete(old)
    }
    this.offer(version, id, request, delayMs)
  }

  /** Returns the state that the job had. */
  cancel({ name }: Version, id: string): Stored["state"] | null {
    const entry = this.#find(id)
    if (entry?.record.function !== name) return null

    const { state } = entry.record
    if (state !== "succeeded" && state !== "cancelled") this.#finish(entry, "cancelled")
    this.#lanes.get(name)?.due.delete(entry)
    return state
  }

  redeliver(id: string): void {
    const entry = this.#byId.get(id)
    if (entry === undefined) throw new Error(`there is no job with the ID ${id}`)
    if (!this.#finished.delete(entry)) throw new Error(`the job ${id} has not finished: advance the time first`)
    entry.expiresAt = Infinity
    this.#schedule(entry, 0)
  }

  #find(id: string): Entry | undefined {
    const entry = this.#byId.get(id)
    return entry !== undefined && entry.expiresAt > this.#timeline.now() ? entry : undefined
  }

  #finish(entry: Entry, state: "succeeded" | "dead" | "cancelled"): void {
    const { failedTimeToLive, timeToLive } = retention
    entry.record = { ...entry.record, state }
    entry.expiresAt = this.#timeline.now() + Duration.toMillis(state === "dead" ? failedTimeToLive : timeToLive)
    this.#finished.add(entry)
  }

  #makeRoom(): boolean {
    if (this.#entries.size < maxRecords) return true
    const [oldest] = this.#finished
    if (oldest === undefined) return false
    if (this.#byId.get(oldest.record.id) === oldest) this.#byId.delete(oldest.record.id)
    return this.#finished.delete(oldest) && this.#entries.delete(oldest)
  }

  #giveUp({ name }: Version, path: string, sign: string): void {
    this.#timeline.fail(`a job for ${name} at ${path} seems to enqueue itself forever: ${sign}`)
  }

  #schedule(entry: Entry, delayMs: number): void {
    const lane = this.#lanes.get(entry.version.name) ?? { due: new Set(), running: 0 }
    this.#lanes.set(entry.version.name, lane)
    entry.record = { ...entry.record, state: "waiting", runAt: this.#timeline.now() + delayMs }
    const { record } = entry
    this.#timeline.world.after(delayMs, () => {
      // It has been cancelled meanwhile.
      if (entry.record !== record) return
      lane.due.add(entry)
      this.#fill(lane)
    })
  }

  #fill(lane: Lane): void {
    const { round } = this.#timeline
    if (this.#started.round !== round) this.#started = { round, attempts: 0 }
    for (const entry of lane.due) {
      if (this.isClosed || lane.running >= JobPolicy.concurrency(entry.version)) return
      // A schedule's runs are bounded by the time.
      if (entry.record.schedule === undefined && ++this.#started.attempts > maxAttempts) {
        this.#giveUp(entry.version, entry.record.path, `${maxAttempts} jobs ran in one advance of the time`)
      }
      lane.due.delete(entry)
      void this.#attempt(lane, entry)
    }
  }

  async #attempt(lane: Lane, entry: Entry): Promise<void> {
    const { now, world } = this.#timeline
    const attempt = { attempt: entry.record.attempts + 1, jitter: world.random(), url: entry.request.url }
    entry.record = { ...entry.record, state: "running", attempts: attempt.attempt }
    lane.running++
    const outcome = JobRules.toOutcome(entry.version, attempt, await this.#deliver(entry), now())
    lane.running--
    if (lane.due.size > 0) world.after(0, () => this.#fill(lane))

    // It has been cancelled meanwhile, and perhaps replaced.
    if (this.#finished.has(entry) || !this.#entries.has(entry)) return

    if ("message" in outcome) entry.record = { ...entry.record, error: JobLink.errorOf(outcome) }
    if (outcome._tag === "Retry" || outcome._tag === "Shed") return this.#schedule(entry, outcome.delayMs ?? 0)
    this.#finish(entry, outcome._tag === "Done" ? "succeeded" : "dead")
  }
}
