/** The record that the embedded store saves and replicates for each job, along with its state transitions and merge
 * order. PURE.
 *
 * The database thread loads this module, so it imports only types. */
import type * as Job from "./Job.ts"

export interface JobRecord extends Omit<Job.Job, "held" | "node"> {
  /** The nodes that store the job. The first is the owner, which runs it. */
  readonly holders: ReadonlyArray<string>
  /** When the job was accepted or last retried manually. */
  readonly generation: number
  /** Increases whenever the holders change. */
  readonly term: number
  /** Increases with every change. */
  readonly revision: number
  /** The element's JSON. It is omitted when the record is sent to a node that should already have the element. */
  readonly element?: string | undefined
}

/** How an attempt ended. A released attempt does not count toward the attempt limit. */
export type Outcome =
  | { readonly _tag: "Succeeded" }
  | { readonly _tag: "Dead"; readonly error: string }
  | { readonly _tag: "Failed"; readonly error: string; readonly delayMs: number }
  | { readonly _tag: "Released"; readonly delayMs: number }

const progress = { waiting: 0, running: 0, dead: 1, cancelled: 1, succeeded: 2 } as const

export const isPending = ({ state }: Pick<JobRecord, "state">): boolean => progress[state] === 0

/** Whether a job has ended without succeeding. */
export const isAbandoned = ({ state }: Pick<JobRecord, "state">): boolean => progress[state] === 1

/** Identifies a list of holders. Jobs with the same holders form a group, and are repaired together. */
export const groupOf = ({ holders }: Pick<JobRecord, "holders">): string => JSON.stringify(holders)

export const holdersOf = (group: string): ReadonlyArray<string> => JSON.parse(group) as ReadonlyArray<string>

/** A held job's holders start with this marker and the node that holds it, followed by its real holders. No node owns
 * such a job, so none claims it. */
const heldMarker = "(held)"

export const isHeld = ({ holders }: Pick<JobRecord, "holders">): boolean => holders[0] === heldMarker

export const hold = (self: JobRecord, node: string): JobRecord => ({
  ...self,
  holders: [heldMarker, node, ...self.holders]
})

export const unhold = (self: JobRecord): JobRecord => isHeld(self) ? { ...self, holders: self.holders.slice(2) } : self

/** The node that owns or holds a job. */
export const nodeOf = (self: JobRecord): string | undefined => self.holders[isHeld(self) ? 1 : 0]

/** Orders two versions of a job; the greater one wins a merge. A finished version beats an unfinished version
 * regardless of `term`, so a takeover never restarts a job that its previous owner completed. */
export const compare = (a: JobRecord, b: JobRecord): number =>
  a.generation - b.generation || progress[a.state] - progress[b.state] || a.term - b.term ||
  a.revision - b.revision || compareText(groupOf(a), groupOf(b))

const compareText = (a: string, b: string): number => a === b ? 0 : a < b ? -1 : 1

type Position = Pick<JobRecord, "createdAt" | "id">

export const newestFirst = (a: Position, b: Position): number => b.createdAt - a.createdAt || compareText(b.id, a.id)

/** Whether `stored` lacks the element that `next` needs. An ID can be reused once its job has expired or been
 * abandoned. */
export const needsElement = (stored: JobRecord | undefined, next: JobRecord): boolean =>
  next.state !== "succeeded" &&
  (stored === undefined || stored.state === "succeeded" || stored.createdAt !== next.createdAt)

export const withoutElement = (self: JobRecord): JobRecord =>
  self.element === undefined ? self : { ...self, element: undefined }

export const toJob = (self: JobRecord): Job.Job => {
  const { attempts, createdAt, error, id, queue, runAt, state, updatedAt } = self
  const job = { id, queue, state, attempts, createdAt, updatedAt, runAt, error, node: nodeOf(self) }
  return isHeld(self) ? { ...job, state: "waiting", held: true } : job
}

const revise = (self: JobRecord, now: number, change: Partial<JobRecord>): JobRecord => ({
  ...self,
  ...change,
  updatedAt: now,
  revision: self.revision + 1
})

/** Starts the next attempt, or marks the job as dead if it has no attempts left. */
export const claim = (self: JobRecord, now: number, maxAttempts: number): JobRecord =>
  revise(self, now, self.attempts < maxAttempts ? { state: "running", attempts: self.attempts + 1 } : { state: "dead" })

/** Requeues a job whose node stopped during an attempt. The attempt still counts. The job may have caused the failure,
 * so it backs off from its second attempt on. The jitter separates it from the jobs that were running with it. */
export const recover = (self: JobRecord, now: number): JobRecord => {
  const jitter = (self.createdAt * 7919 + self.id.charCodeAt(self.id.length - 1) * 104_729) % 1000 / 1000
  const delayMs = self.attempts < 2 ? 0 : Math.min(1000 * 2 ** (self.attempts - 1), 30_000) * (1 + jitter)
  const runAt = delayMs === 0 ? Math.min(now, self.runAt) : now + Math.round(delayMs)
  return revise(self, now, { state: "waiting", error: "the node stopped during the attempt", runAt })
}

export const settle = (self: JobRecord, now: number, outcome: Outcome): JobRecord => {
  switch (outcome._tag) {
    case "Succeeded":
      return revise(self, now, { state: "succeeded" })
    case "Dead":
      return revise(self, now, { state: "dead", error: outcome.error })
    case "Failed":
      return revise(self, now, { state: "waiting", error: outcome.error, runAt: now + outcome.delayMs })
    case "Released": {
      const runAt = outcome.delayMs > 0 ? now + outcome.delayMs : Math.min(now, self.runAt)
      return revise(self, now, { state: "waiting", attempts: self.attempts - 1, runAt })
    }
  }
}

/** Changes the holders. `updatedAt` stays the same, because a finished job's expiry depends on it. */
export const move = (self: JobRecord, now: number, holders: ReadonlyArray<string>): JobRecord => {
  const next = self.state === "running" && holders[0] !== self.holders[0] ? recover(self, now) : self
  return { ...next, holders, term: self.term + 1, revision: self.revision + 1 }
}

/** Returns undefined if the job is running or has succeeded. A held job is released, and keeps its due time. */
export const retry = (self: JobRecord, now: number): JobRecord | undefined => {
  if (isHeld(self)) return revise(unhold(self), now, { state: "waiting" })
  if (self.state === "running" || self.state === "succeeded") return undefined
  if (self.state === "waiting") return revise(self, now, { runAt: Math.min(now, self.runAt) })
  const generation = Math.max(now, self.generation + 1)
  return revise(self, now, { state: "waiting", attempts: 0, runAt: now, generation })
}

/** Gives an abandoned job's ID to a new job. It keeps the holders, so that it overwrites every copy. Whatever the clocks
 * say, its generation wins a merge, and its `createdAt` differs, which makes each holder fetch the new element. */
export const replace = (self: JobRecord, next: JobRecord): JobRecord => ({
  ...next,
  holders: self.holders,
  createdAt: Math.max(next.createdAt, self.createdAt + 1),
  generation: Math.max(next.generation, self.generation + 1)
})

/** Returns undefined if the job has succeeded or is already cancelled. */
export const cancel = (self: JobRecord, now: number): JobRecord | undefined =>
  isPending(self) || self.state === "dead" ? revise(unhold(self), now, { state: "cancelled" }) : undefined
