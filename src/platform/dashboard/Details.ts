/** Loads the parts of an app's overview that have routes of their own. An unresponsive node can delay them, so the
 * regular poll does not wait for them. */
import type * as AdminRequest from "../api/AdminRequest.ts"
import type * as Endpoints from "../api/Endpoints.ts"
import type * as Schemas from "../api/Schemas.ts"
import * as Client from "./Client.ts"
import { changed, type Details, state } from "./State.ts"

const maxFailures = 5
const timeoutMs = 10_000

let isPolling = false

/** Returns the newest line first. */
export const readLog = async (query: AdminRequest.Query<"GET /system/logs">): Promise<Details["failures"]> => {
  const response = await Client.open("GET /system/logs", {
    query,
    signal: AbortSignal.timeout(timeoutMs)
  })
  return (await response.text()).split("\n").filter((line) => line !== "")
    .map((line) => JSON.parse(line) as Endpoints.Line<"GET /system/logs">).reverse()
}

export const refresh = async ({ domains, name }: Schemas.Described): Promise<void> => {
  if (isPolling) return
  isPolling = true
  const [certificates, volumes, failures, errors] = await Promise.all([
    // Without HTTPS, or with a limited token, domains are shown without their certificates.
    domains === undefined ? [] : Client.fetchJson("GET /system/certificates", {}).catch(() => []),
    Client.fetchJson("GET /system/volumes", {})
      .then((value) => value.filter((volume) => volume.name === name), Client.messageOf),
    readLog({ function: name, status: "5xx", tail: maxFailures }).catch(Client.messageOf),
    readLog({ function: name, level: "error", since: "1h", tail: 1 }).catch(Client.messageOf)
  ])
  isPolling = false
  if (state.chosen !== name) return
  state.details = { certificates, volumes, failures, errors }
  changed()
}
