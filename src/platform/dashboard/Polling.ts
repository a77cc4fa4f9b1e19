/** Polls the node every two seconds while the page is visible, backing off after failures. */
import * as Address from "./Address.ts"
import * as Checkup from "./Checkup.ts"
import * as Client from "./Client.ts"
import * as Details from "./Details.ts"
import * as JobPolling from "./JobPolling.ts"
import * as KvPolling from "./KvPolling.ts"
import * as Scope from "./Scope.ts"
import { changed, type Cluster, state } from "./State.ts"
import * as WorkflowPolling from "./WorkflowPolling.ts"

const interval = 2000
const maxBackoffMs = 15_000
export const pageSize = 50

let timer: ReturnType<typeof setTimeout> | undefined
let isPolling = false
let failures = 0
let shownScope = "{}"
let shownQuery: typeof state.query | undefined

const load = async (): Promise<Cluster> => {
  const [status, members] = await Promise.all([
    Client.fetchJson("GET /system/status", {}),
    Client.fetchJson("GET /system/members", {})
  ])
  await Scope.refresh(status.functions)
  shownScope = JSON.stringify(Scope.query())
  const query = { ...state.query, ...Scope.query(), limit: pageSize }
  const ranking = await Client.fetchJson("GET /system/activity", { query })
  const release = status.releases === true ? await Client.fetchJson("GET /system/release", {}) : undefined
  return { status, members, ranking, release }
}

/** Keeps the rows in place while one is open, because moving it would take the focus from its form. */
const holdOrder = (cluster: Cluster): Cluster => {
  const names = state.cluster?.ranking.functions.map(({ name }) => name) ?? []
  const place = ({ name }: { readonly name: string }): number =>
    names.includes(name) ? names.indexOf(name) : names.length
  const functions = cluster.ranking.functions.toSorted((a, b) => place(a) - place(b))
  return { ...cluster, ranking: { ...cluster.ranking, functions } }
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
  const params = { name: chosen }
  const [described, history] = await Promise.all([
    Client.fetchJson("GET /system/functions/:name", { params }).catch(() => undefined),
    Client.fetchJson("GET /system/functions/:name/activity", { params }).catch(() => undefined)
  ])
  if (described === undefined || state.chosen !== chosen) return
  state.described = described
  state.history = history
  void Details.refresh(described)
  changed()
}

/** Polls immediately and schedules the next poll. */
export const refresh = async (): Promise<void> => {
  if (isPolling || state.phase === "locked" || document.hidden) return
  clearTimeout(timer)
  isPolling = true
  const { query } = state
  try {
    const loaded = await load()
    const cluster = state.chosen !== undefined && shownQuery === query ? holdOrder(loaded) : loaded
    shownQuery = query
    Object.assign(state, { cluster, phase: "open", trouble: undefined, refusal: undefined })
    failures = 0
    void JobPolling.refresh()
    void KvPolling.refresh()
    // A limited token may see executions, but not their namespace.
    if (KvPolling.state.namespaces.length > 0 || Client.hasAccessToken()) void WorkflowPolling.refresh()
    void Checkup.refresh(cluster)
    await describe()
  } catch (error) {
    failures++
    onError(error)
  }
  isPolling = false
  changed()
  const delayMs = state.query === query ? Math.min(maxBackoffMs, interval * 2 ** Math.min(failures, 3)) : 0
  timer = setTimeout(() => void refresh(), delayMs)
}

/** Shows another part of the function list. */
export const select = (change: Partial<typeof state.query>): void => {
  state.query = { ...state.query, offset: 0, ...change }
  void refresh()
}

export const start = (): void => {
  document.addEventListener("visibilitychange", () => void refresh())
  Address.onChange(() => {
    if (shownScope !== JSON.stringify(Scope.query())) {
      void KvPolling.select(undefined)
      select({})
    }
    if (state.phase === "open" && Address.get("execution") !== undefined) void WorkflowPolling.refresh()
  })
}
