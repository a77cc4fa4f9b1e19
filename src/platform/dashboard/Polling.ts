/** Polls the node every two seconds while the page is visible, backing off after failures. */
import * as Checkup from "./Checkup.ts"
import * as Client from "./Client.ts"
import * as Details from "./Details.ts"
import * as JobPolling from "./JobPolling.ts"
import { changed, type Cluster, maxRates, rates, state } from "./State.ts"

const interval = 2000
const maxBackoffMs = 15_000
/** Maximum number of functions to list. */
export const maxListed = 100

let timer: ReturnType<typeof setTimeout> | undefined
let isPolling = false
let failures = 0

/** Builds a pagination cursor that sorts just before all names with this prefix. `~` sorts after every valid name
 * character. */
const after = (from: string): string | undefined =>
  from === "" ? undefined : `${from.slice(0, -1)}${String.fromCharCode(from.charCodeAt(from.length - 1) - 1)}~`

const load = async (): Promise<Cluster> => {
  const [status, members, functions] = await Promise.all([
    Client.fetchJson("GET /system/status", {}),
    Client.fetchJson("GET /system/members", {}),
    Client.fetchJson("GET /system/functions", { query: { limit: maxListed, after: after(state.from) } })
  ])
  const { next, value } = functions
  const release = status.value.releases === true
    ? (await Client.fetchJson("GET /system/release", {})).value
    : undefined
  return { status: status.value, members: members.value, functions: value, release, next, at: performance.now() }
}

/** Computes call rates from two consecutive snapshots. */
const updateRates = (before: Cluster | undefined, now: Cluster): void => {
  const totals = new Map(before?.functions.map(({ calls, name }) => [name, calls?.total]))
  const names = new Set(now.functions.map(({ name }) => name))
  for (const name of rates.keys()) if (!names.has(name)) rates.delete(name)
  for (const { calls, name } of now.functions) {
    const former = totals.get(name)
    if (before === undefined || calls === undefined || former === undefined) continue
    const known = rates.get(name) ?? []
    // The cluster-wide call count drops when a node leaves. Repeat the previous rate in that case, instead of showing a
    // negative rate.
    const rate = calls.total < former ? known.at(-1) ?? 0 : (calls.total - former) * 1000 / (now.at - before.at)
    rates.set(name, [...known, rate].slice(-maxRates))
  }
}

const onError = (error: unknown): void => {
  const status = error instanceof Client.RequestError ? error.status : 0
  const message = Client.messageOf(error)
  if (status === 403 && !Client.isOutOfScope(error)) {
    const refusal = Client.hasAccessToken()
      ? message
      : state.phase === "open"
      ? "The node has restarted and has a new token."
      : "Invalid token. The token changes whenever the node restarts."
    Client.setToken("")
    Object.assign(state, { phase: "locked", refusal })
  } else if (state.phase === "opening") Object.assign(state, { phase: "locked", refusal: message })
  else state.trouble = message
}

/** Fetches the selected function's details. Connection errors are left for `refresh` to report. */
export const describe = async (): Promise<void> => {
  const { chosen } = state
  if (chosen === undefined) return
  const response = await Client.fetchJson("GET /system/functions/:name", { params: { name: chosen } })
    .catch(() => undefined)
  if (response === undefined || state.chosen !== chosen) return
  state.described = response.value
  void Details.refresh(response.value)
  changed()
}

/** Polls immediately and schedules the next poll. */
export const refresh = async (): Promise<void> => {
  if (isPolling || state.phase === "locked" || document.hidden) return
  clearTimeout(timer)
  isPolling = true
  try {
    const cluster = await load()
    updateRates(state.cluster, cluster)
    Object.assign(state, { cluster, phase: "open", trouble: undefined, refusal: undefined })
    failures = 0
    void JobPolling.refresh()
    void Checkup.refresh(cluster)
    await describe()
  } catch (error) {
    failures++
    onError(error)
  }
  isPolling = false
  changed()
  timer = setTimeout(() => void refresh(), Math.min(maxBackoffMs, interval * 2 ** Math.min(failures, 3)))
}

export const start = (): void => document.addEventListener("visibilitychange", () => void refresh())
