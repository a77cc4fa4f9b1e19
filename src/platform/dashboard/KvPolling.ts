/** Fetches the key-value store's namespaces, and the keys and the value that the user has opened. */
import type * as Endpoints from "../api/Endpoints.ts"
import * as Client from "./Client.ts"
import { changed } from "./State.ts"

export const maxRows = 20
export const maxValueBytes = 64 * 1024
/** Each poll has the master survey the holders. */
const intervalMs = 10_000

export interface Selection {
  readonly namespace: string
  readonly prefix: string
  readonly after?: string | undefined
  readonly key?: string | undefined
}

interface State {
  status?: Endpoints.Result<"GET /system/kv"> | undefined
  engine?: Endpoints.Result<"GET /system/kv/engine"> | undefined
  namespaces: Endpoints.Result<"GET /system/kv/namespaces">["namespaces"]
  error?: string | undefined
  /** The text in the search box. */
  filter: string
  selection?: Selection | undefined
  /** A string is the reason why it could not be loaded. */
  page?: Endpoints.Result<"GET /system/kv/keys"> | string | undefined
  entry?: Endpoints.Result<"GET /system/kv/value"> | string | undefined
}

export const state: State = { namespaces: [], filter: "" }

let dueAt = 0

export const refresh = async (): Promise<void> => {
  if (performance.now() < dueAt) return
  dueAt = Infinity
  const results = await Promise.allSettled([
    Client.fetchJson("GET /system/kv", {}).then((value) => state.status = value),
    Client.fetchJson("GET /system/kv/engine", {}).then((value) => state.engine = value),
    Client.fetchJson("GET /system/kv/namespaces", {}).then((value) => state.namespaces = value.namespaces)
  ])
  const errors = results.flatMap((_) => _.status === "rejected" && !Client.isOutOfScope(_.reason) ? [_.reason] : [])
  state.error = errors.map(Client.messageOf)[0]
  dueAt = performance.now() + intervalMs
  changed()
}

export const select = async (selection: Selection | undefined): Promise<void> => {
  if (selection?.namespace !== state.selection?.namespace) state.page = undefined
  Object.assign(state, { selection, entry: undefined })
  changed()
  if (selection === undefined) return
  const { after, key, namespace, prefix } = selection
  const loaded = key === undefined
    ? Client.fetchJson("GET /system/kv/keys", { query: { namespace, prefix, after, limit: maxRows } })
    : Client.fetchJson("GET /system/kv/value", { query: { namespace, key, maxBytes: maxValueBytes } })
  const result = await loaded.catch(Client.messageOf)
  if (state.selection === selection) Object.assign(state, key === undefined ? { page: result } : { entry: result })
  changed()
}
