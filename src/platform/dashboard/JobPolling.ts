/** Fetches schedules and jobs. They are polled separately from the rest of the page, so that a slow or failed job store
 * affects only their panel. */
import type * as JobSchemas from "../api/JobSchemas.ts"
import type * as ScheduleSchemas from "../api/ScheduleSchemas.ts"
import * as Client from "./Client.ts"
import * as Scope from "./Scope.ts"
import { changed } from "./State.ts"

/** The maximum number of rows in each table. */
export const maxRows = 20
const maxJobs = 10
const maxMerged = 8

export type Filter = "dead" | "running" | "waiting" | undefined

export const state = {
  schedules: [] as ReadonlyArray<ScheduleSchemas.Schedule>,
  queues: [] as ReadonlyArray<JobSchemas.Queue>,
  /** The newest jobs that match `filter`. */
  jobs: [] as ReadonlyArray<JobSchemas.Job>,
  filter: undefined as Filter,
  /** The error from the latest poll, if it failed. */
  error: undefined as string | undefined
}

let isPolling = false

const listJobs = (filter: Filter, name?: string): Promise<ReadonlyArray<JobSchemas.Job>> =>
  Client.fetchJson("GET /system/jobs", { query: { limit: maxJobs, state: filter && [filter], function: name } })

/** Merges the newest jobs of a few queues. Those with dead or unfinished jobs come first. */
const mergeJobs = async (
  filter: Filter,
  queues: ReadonlyArray<JobSchemas.Queue>
): Promise<ReadonlyArray<JobSchemas.Job>> => {
  const weigh = (queue: JobSchemas.Queue): number =>
    filter === undefined ? queue.dead + queue.running + queue.waiting : queue[filter]
  const chosen = queues.toSorted((a, b) => weigh(b) - weigh(a) || b.succeeded - a.succeeded).slice(0, maxMerged)
  const lists = await Promise.all(chosen.map((queue) => listJobs(filter, queue.function)))
  return lists.flat().sort((a, b) => Date.parse(b.createdAt) - Date.parse(a.createdAt)).slice(0, maxJobs)
}

const load = async (): Promise<void> => {
  const { filter } = state
  state.schedules = await Client.fetchJson("GET /system/schedules", { query: { limit: maxRows, ...Scope.query() } })
  const all = await Client.fetchJson("GET /system/queues", {})
  state.queues = all.filter((queue) => Scope.has(queue.function))
  const isWhole = all.length > 0 && state.queues.length === all.length
  state.jobs = isWhole ? await listJobs(filter) : await mergeJobs(filter, state.queues)
  if (state.filter !== filter) await load()
}

export const refresh = async (): Promise<void> => {
  if (isPolling) return
  isPolling = true
  // A token that is limited to some functions cannot list the jobs of all functions.
  state.error = await load().then(
    () => undefined,
    (error) => Client.isOutOfScope(error) ? undefined : Client.messageOf(error)
  )
  isPolling = false
  changed()
}
