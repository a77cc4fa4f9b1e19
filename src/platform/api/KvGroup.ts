/** The part of `AdminApi` that declares the endpoints of the key-value store. */
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as Schema from "effect/Schema"
import { error, summary } from "./EndpointParts.ts"
import { Cleared, Conflicts, ConnectRequest, Engine, MoveRequest, Pruned, Status } from "./KvSchemas.ts"

const status = { success: Status, error }
const engine = { success: Engine, error }
const optional = Schema.optionalKey(Schema.String)

/** Endpoints for the key-value store's holders, engine and conflicts. */
export class KvGroup extends HttpApiGroup.make("kv").add(
  HttpApiEndpoint.get("status", "/system/kv", status)
    .annotateMerge(summary("Get the key-value store's holders and size", { access: ["read", "clusterWide"] })),
  HttpApiEndpoint.post("recover", "/system/kv/recover", status)
    .annotateMerge(summary("Continue the key-value store without its missing copies", { idempotent: true })),
  HttpApiEndpoint.get("engine", "/system/kv/engine", engine)
    .annotateMerge(
      summary("Get the key-value store's engine, and the progress of a move", { access: ["read", "clusterWide"] })
    ),
  HttpApiEndpoint.post("move", "/system/kv/move", { payload: MoveRequest, ...engine })
    .annotateMerge(
      summary("Start moving the key-value store to another engine", {
        redactedError: `expected JSON such as {"to": "embedded"}`
      })
    ),
  HttpApiEndpoint.delete("cancelMove", "/system/kv/move", engine)
    .annotateMerge(summary("Cancel a move of the key-value store")),
  HttpApiEndpoint.post("connect", "/system/kv/connect", { payload: ConnectRequest, ...engine })
    .annotateMerge(
      summary("Use a PostgreSQL database that already has the key-value store", {
        idempotent: true,
        redactedError: `expected JSON such as {"url": "postgres://HOST/DATABASE"}`
      })
    ),
  HttpApiEndpoint.post("prune", "/system/kv/prune", { success: Pruned, error })
    .annotateMerge(summary("Delete the copy that a move left in the other engine", { idempotent: true })),
  HttpApiEndpoint.get("conflicts", "/system/kv/conflicts", { query: { after: optional }, success: Conflicts, error })
    .annotateMerge(summary("List the writes that a merge discarded, with their values")),
  HttpApiEndpoint.delete("clearConflicts", "/system/kv/conflicts", { success: Cleared, error })
    .annotateMerge(summary("Delete up to 1,000 of the writes that a merge discarded"))
) {}
