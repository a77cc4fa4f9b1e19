/** The access that each admin route should require, written independently of `Permissions`. Routes come from
 * `AdminApi`, and a new one fails the tests until it is listed here. */
import * as HttpApi from "effect/http-api/HttpApi"
import type { Scope } from "../../../src/contract/protocol/Grant.ts"
import { Api } from "../../../src/platform/api/AdminApi.ts"

/** Whether a token that is limited to some functions gets past the router: for any request, only if the URL names its
 * own function or secret, or never. */
type Limited = "always" | "own" | "never"

const expected: Readonly<Record<string, readonly [Scope, Limited]>> = {
  "GET /system/openapi.json": ["read", "always"],
  "GET /system/identity": ["read", "always"],
  "GET /system/members": ["read", "always"],
  "GET /system/status": ["read", "always"],
  "GET /system/release": ["read", "always"],
  "GET /system/doctor": ["read", "never"],
  "GET /system/logs": ["read", "always"],
  "GET /system/changes": ["read", "never"],
  "GET /system/events": ["read", "never"],
  "GET /system/tags": ["read", "never"],
  "GET /system/functions": ["read", "always"],
  "GET /system/functions/:name": ["read", "own"],
  "GET /system/activity": ["read", "always"],
  "GET /system/functions/:name/activity": ["read", "own"],
  "GET /system/function/:name": ["read", "own"],
  "GET /system/functions/:name/rollout": ["read", "own"],
  "GET /system/functions/:name/start": ["read", "own"],
  "GET /system/functions/:name/env": ["deploy", "own"],
  "GET /system/domains": ["read", "always"],
  "GET /system/certificates": ["read", "always"],
  "GET /system/schedules": ["read", "always"],
  "POST /system/schedules/:name/run": ["deploy", "own"],
  "GET /system/secrets": ["read", "always"],
  "GET /system/secrets/:name/rotation": ["read", "own"],
  "GET /system/queues": ["read", "always"],
  "GET /system/jobs": ["read", "always"],
  "GET /system/jobs/:id": ["deploy", "always"],
  "POST /system/jobs/:id/retry": ["deploy", "always"],
  "POST /system/jobs/:id/cancel": ["deploy", "always"],
  "GET /system/workflows": ["read", "always"],
  "POST /system/workflows/wake": ["deploy", "always"],
  "GET /system/executions": ["read", "always"],
  "GET /system/executions/:id": ["read", "always"],
  "POST /system/executions/:id/cancel": ["deploy", "always"],
  "POST /system/executions/:id/retry": ["deploy", "always"],
  "POST /system/executions/:id/resume": ["deploy", "always"],
  "POST /system/functions": ["deploy", "always"],
  "PUT /system/functions": ["deploy", "always"],
  "DELETE /system/functions": ["deploy", "always"],
  "POST /system/functions/:name/update": ["deploy", "own"],
  "POST /system/functions/:name/restart": ["deploy", "own"],
  "POST /system/functions/:name/run": ["deploy", "own"],
  "POST /system/functions/:name/input": ["deploy", "own"],
  "POST /system/functions/:name/stop": ["deploy", "own"],
  "POST /system/functions/:name/start": ["deploy", "own"],
  "POST /system/functions/:name/rollback": ["deploy", "own"],
  "POST /system/functions/:name/rollout": ["deploy", "own"],
  "DELETE /system/functions/:name/versions/:version": ["deploy", "own"],
  "DELETE /system/functions/:name/aliases/:alias": ["deploy", "own"],
  "GET /system/projects": ["read", "always"],
  "GET /system/projects/:name": ["read", "never"],
  "POST /system/projects/:name/plan": ["deploy", "never"],
  "POST /system/projects/:name/deploy": ["deploy", "never"],
  "POST /system/projects/:name/rollback": ["deploy", "never"],
  "PUT /system/projects/:name/bundles/:digest": ["deploy", "never"],
  "DELETE /system/projects/:name": ["deploy", "never"],
  "GET /system/alerts": ["read", "never"],
  "GET /system/kv": ["read", "never"],
  "GET /system/kv/engine": ["read", "never"],
  "GET /system/kv/namespaces": ["read", "always"],
  "GET /system/kv/keys": ["deploy", "never"],
  "GET /system/kv/value": ["deploy", "never"],
  "PUT /system/kv/value": ["deploy", "never"],
  "DELETE /system/kv/value": ["deploy", "never"],
  "GET /system/kv/export": ["deploy", "never"],
  "POST /system/kv/import": ["deploy", "never"],
  "POST /system/sql/query": ["deploy", "never"],
  "POST /system/sql/migrate": ["deploy", "never"],
  "POST /system/sql/plan": ["deploy", "never"],
  "PUT /system/sql/upload": ["deploy", "never"],
  "POST /system/sql/replace": ["deploy", "never"],
  "GET /system/offsite/lineage": ["read", "never"],
  "GET /system/offsite": ["read", "never"],
  "GET /system/platforms": ["read", "always"],
  "GET /system/volumes": ["read", "always"],
  "GET /system/volumes/:name": ["read", "own"],
  "POST /system/volumes/:name/snapshot": ["deploy", "own"],
  "POST /system/volumes/:name/restore": ["deploy", "own"],
  "GET /system/volumes/:name/export": ["deploy", "own"],
  "POST /system/files": ["deploy", "always"],
  "PUT /system/files/:digest": ["deploy", "always"],
  "POST /system/domains": ["deploy", "always"],
  "DELETE /system/domains": ["deploy", "always"],
  "PUT /system/secrets/:name": ["deploy", "own"],
  "DELETE /system/secrets/:name": ["deploy", "own"],
  "POST /system/baseline": ["admin", "never"],
  "POST /system/baseline/verify": ["admin", "never"],
  "POST /system/handover": ["admin", "never"],
  "POST /system/forget": ["admin", "never"],
  "GET /system/machines": ["admin", "never"],
  "PUT /system/machines": ["admin", "never"],
  "POST /system/leave": ["admin", "never"],
  "GET /system/backup": ["admin", "never"],
  "POST /system/backup": ["admin", "never"],
  "PUT /system/bundles/:digest": ["admin", "never"],
  "POST /system/restore": ["admin", "never"],
  "POST /system/release": ["admin", "never"],
  "GET /system/keys": ["admin", "never"],
  "POST /system/keys": ["admin", "never"],
  "DELETE /system/keys": ["admin", "never"],
  "POST /system/keys/use": ["admin", "never"],
  "POST /system/events": ["admin", "never"],
  "POST /system/queries": ["admin", "never"],
  "POST /system/tags": ["admin", "never"],
  "POST /system/join": ["admin", "never"],
  "POST /system/restore/secrets": ["admin", "never"],
  "GET /system/tokens": ["admin", "never"],
  "POST /system/tokens": ["admin", "never"],
  "DELETE /system/tokens/:name": ["admin", "never"],
  "POST /system/restore/tokens": ["admin", "never"],
  "POST /system/certificates": ["admin", "never"],
  "DELETE /system/certificates": ["admin", "never"],
  "POST /system/certificates/renew": ["admin", "never"],
  "POST /system/volumes/:name/settings": ["admin", "never"],
  "POST /system/volumes/:name/move": ["admin", "never"],
  "PUT /system/volume-blobs/:digest": ["admin", "never"],
  "POST /system/volumes/:name/import": ["admin", "never"],
  "DELETE /system/volumes/:name": ["admin", "never"],
  "PUT /system/offsite": ["admin", "never"],
  "POST /system/offsite/preview": ["admin", "never"],
  "GET /system/offsite/backups": ["admin", "never"],
  "PUT /system/offsite/restored": ["admin", "never"],
  "POST /system/offsite/run": ["admin", "never"],
  "DELETE /system/offsite": ["admin", "never"],
  "PUT /system/alerts": ["admin", "never"],
  "POST /system/alerts/test": ["admin", "never"],
  "POST /system/kv/recover": ["admin", "never"],
  "POST /system/kv/move": ["admin", "never"],
  "DELETE /system/kv/move": ["admin", "never"],
  "POST /system/kv/connect": ["admin", "never"],
  "POST /system/kv/prune": ["admin", "never"],
  "GET /system/kv/conflicts": ["admin", "never"],
  "DELETE /system/kv/conflicts": ["admin", "never"],
  "DELETE /system/kv/namespaces": ["admin", "never"],
  "PUT /system/kv/limit": ["admin", "never"]
}

const toRoute = (method: string, pattern: string) => {
  const decision = expected[`${method} ${pattern}`]
  if (decision === undefined) throw new Error(`decide in RouteScopes.ts who may use ${method} ${pattern}`)

  const [scope, limited] = decision
  const pathTo = (names: { readonly function: string; readonly secret: string }): string =>
    pattern.replace(":name", pattern.includes("/secrets/") ? names.secret : names.function)
      .replace(":digest", "a".repeat(64)).replaceAll(/:\w+/g, "x")
  return { method, pattern, scope, limited, pathTo, path: pathTo({ function: "absent", secret: "ABSENT" }) }
}

const listRoutes = () => {
  const all = [toRoute("GET", "/system/openapi.json")]
  HttpApi.reflect(Api, {
    onGroup: () => {},
    onEndpoint: ({ endpoint, group }) => {
      // The gateway answers the dashboard's routes itself.
      if (group.identifier !== "page") all.push(toRoute(endpoint.method, endpoint.path))
    }
  })
  return all
}

export const routes = listRoutes()
