/** Fetches schedules and jobs. They are polled separately from the rest of the page, so that a slow or failed job store
 * affects only their panel. */
import type * as JobSchemas from "../api/JobSchemas.ts"
import type * as ScheduleSchemas from "../api/ScheduleSchemas.ts"
import * as Client from "./Client.ts"
import { changed } from "./State.ts"

/** The maximum number of rows in each table. */
export const maxRows = 20

export const state = {
  schedules: [] as ReadonlyArray<ScheduleSchemas.Schedule>,
  queues: [] as ReadonlyArray<JobSchemas.Queue>,
  /** The newest jobs that match `filter`. */
  jobs: [] as ReadonlyArray<JobSchemas.Job>,
  filter: undefined as JobSchemas.Job["state"] | undefined,
  /** The error from the latest poll, if it failed. */
  error: undefined as string | undefined
}

let isPolling = false

const load = async (): Promise<void> => {
  const { filter } = state
  state.schedules = await Client.fetchJson("GET /system/schedules", { query: { limit: maxRows } })
  state.queues = await Client.fetchJson("GET /system/queues", {})
  state.jobs = state.queues.length === 0
    ? []
    : await Client.fetchJson("GET /system/jobs", { query: { limit: 10, state: filter && [filter] } })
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
