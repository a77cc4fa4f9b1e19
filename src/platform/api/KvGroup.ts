/** The part of `AdminApi` that declares the endpoints of the key-value store. */
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as Schema from "effect/Schema"
import { error, summary } from "./EndpointParts.ts"
import { Cleared, Conflicts, Status } from "./KvSchemas.ts"

const status = { success: Status, error }
const optional = Schema.optionalKey(Schema.String)

/** Endpoints for the key-value store's holders and conflicts. */
export class KvGroup extends HttpApiGroup.make("kv").add(
  HttpApiEndpoint.get("status", "/system/kv", status)
    .annotateMerge(summary("Get the key-value store's holders and size", { access: ["read", "clusterWide"] })),
  HttpApiEndpoint.post("recover", "/system/kv/recover", status)
    .annotateMerge(summary("Continue the key-value store without its missing copies", { idempotent: true })),
  HttpApiEndpoint.get("conflicts", "/system/kv/conflicts", { query: { after: optional }, success: Conflicts, error })
    .annotateMerge(summary("List the writes that a merge discarded, with their values")),
  HttpApiEndpoint.delete("clearConflicts", "/system/kv/conflicts", { success: Cleared, error })
    .annotateMerge(summary("Delete up to 1,000 of the writes that a merge discarded"))
) {}
