/** The storage interface beneath `Ledger`, and an in-memory implementation for the simulator. PURE. */
import type * as Job from "./Job.ts"
import * as JobRecord from "./JobRecord.ts"
import * as WorkflowJobs from "./WorkflowJobs.ts"

type Record = JobRecord.JobRecord

/** The number of jobs with the same holders, queue and state. */
export interface Total {
  readonly group: string
  readonly queue: string
  readonly state: Job.State
  readonly count: number
  /** How many of them are a workflow's own jobs. */
  readonly workflows: number
}

export interface Selection extends Pick<Job.Filter, "after" | "hidesWorkflows" | "idPrefix" | "limit"> {
  readonly queue: string
  readonly state: Job.State
  readonly groups: ReadonlyArray<string>
}

/** Synchronous storage for one node's jobs. Records are returned without their elements. */
export interface JobTable {
  readonly get: (id: string) => Record | undefined
  readonly element: (id: string) => string | undefined
  /** Whether a stored job is a workflow's own. It does not read the element. */
  readonly isWorkflow: (id: string) => boolean
  /** Inserts or replaces a record. If the record has no element, the stored element is kept. The element is deleted
   * once the job has succeeded. */
  readonly put: (record: Record) => void
  readonly remove: (id: string) => void
  /** An owner's waiting jobs, by `runAt` and then in the order of arrival. */
  readonly waiting: (query: { readonly owner: string; readonly queue: string; readonly limit: number }) => Array<Record>
  /** A group's jobs with IDs greater than `after`, by ID. */
  readonly page: (query: { readonly group: string; readonly after: string; readonly limit: number }) => Array<Record>
  /** Matching jobs, newest first. */
  readonly select: (query: Selection) => Array<Record>
  /** Jobs last updated at or before `time`, oldest first. */
  readonly olderThan: (
    query: { readonly queue: string; readonly state: Job.State; readonly time: number; readonly limit: number }
  ) => Array<Record>
  /** An owner's waiting jobs that were last updated after `time`, with the shortest delay first. */
  readonly newerThan: (
    query: { readonly owner: string; readonly time: number; readonly limit: number }
  ) => Array<Record>
  readonly totals: () => Iterable<Total>
  /** When the node was last known to be running, or 0. */
  readonly seenAt: () => number
  readonly setSeenAt: (time: number) => void
  /** Whether the disk has room for new jobs. Some space is held in reserve so that existing jobs can finish. */
  readonly hasRoom: () => boolean
}

export const makeMemory = (): JobTable => {
  const records = new Map<string, Record>()
  const elements = new Map<string, string>()
  let seenAt = 0
  const where = (matches: (record: Record) => boolean) => [...records.values()].filter(matches)
  const isWorkflow = (id: string): boolean => {
    const record = records.get(id)
    return record !== undefined && (WorkflowJobs.isMarked(record) || WorkflowJobs.isElement(elements.get(id)))
  }
  return {
    isWorkflow,
    get: (id) => records.get(id),
    element: (id) => elements.get(id),
    put: (record) => {
      records.set(record.id, JobRecord.withoutElement(record))
      if (record.state === "succeeded") elements.delete(record.id)
      else if (record.element !== undefined) elements.set(record.id, record.element)
    },
    remove: (id) => {
      records.delete(id)
      elements.delete(id)
    },
    waiting: ({ limit, owner, queue }) =>
      where((one) => one.state === "waiting" && one.queue === queue && one.holders[0] === owner)
        .sort((a, b) => a.runAt - b.runAt).slice(0, limit),
    page: ({ after, group, limit }) =>
      where((one) => one.id > after && JobRecord.groupOf(one) === group)
        .sort((a, b) => a.id < b.id ? -1 : 1).slice(0, limit),
    select: ({ after, groups, hidesWorkflows, idPrefix = "", limit, queue, state }) =>
      where((one) =>
        one.state === state && one.queue === queue && one.id.startsWith(idPrefix) &&
        !(hidesWorkflows === true && isWorkflow(one.id)) &&
        groups.includes(JobRecord.groupOf(one)) && (after === undefined || JobRecord.newestFirst(after, one) < 0)
      ).sort(JobRecord.newestFirst).slice(0, limit),
    olderThan: ({ limit, queue, state, time }) =>
      where((one) => one.state === state && one.queue === queue && one.updatedAt <= time)
        .sort((a, b) => a.createdAt - b.createdAt).slice(0, limit),
    newerThan: ({ limit, owner, time }) =>
      where((one) => one.state === "waiting" && one.holders[0] === owner && Math.min(one.updatedAt, one.runAt) > time)
        .sort((a, b) => (a.runAt - a.updatedAt) - (b.runAt - b.updatedAt)).slice(0, limit),
    seenAt: () => seenAt,
    setSeenAt: (time) => void (seenAt = time),
    totals: () =>
      [...records.values()].map((one) => ({
        group: JobRecord.groupOf(one),
        queue: one.queue,
        state: one.state,
        count: 1,
        workflows: Number(isWorkflow(one.id))
      })),
    hasRoom: () => true
  }
}
