/** The part of `AdminApi` that declares the endpoints for the key-value store's data. */
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as Schema from "effect/Schema"
import { error, query, summary } from "./EndpointParts.ts"
import { Deleted, Emptied, Imported, Keys, Limit, Namespaces, Value } from "./KvDataSchemas.ts"

const namespace = Schema.String
const key = Schema.String
const text = Schema.optionalKey(Schema.String)
const number = Schema.optionalKey(Schema.Finite)
const overwrite = Schema.optionalKey(Schema.Boolean)
const upload = { payload: Schema.Uint8Array.pipe(HttpApiSchema.asUint8Array()), success: Imported, error }
/** Even a key can be a secret, such as a session ID. A token that can deploy could already read it with code. */
const access = ["deploy", "namespaceInQuery"] as const

/** Endpoints for the key-value store's namespaces, keys and values. */
export class KvDataGroup extends HttpApiGroup.make("kvData").add(
  HttpApiEndpoint.get("namespaces", "/system/kv/namespaces", { success: Namespaces, error })
    .annotateMerge(summary("List the namespaces, with their sizes and functions", { access: ["read", "inHandler"] })),
  HttpApiEndpoint.delete("removeNamespace", "/system/kv/namespaces", {
    query: { namespace, after: text },
    success: Emptied,
    error
  }).annotateMerge(
    summary("Delete up to 1,000 keys of an unused namespace", { access: ["admin", "namespaceInQuery"] })
  ),
  HttpApiEndpoint.put("setLimit", "/system/kv/limit", { query: { namespace }, payload: Limit, success: Limit, error })
    .annotateMerge(summary("Set or remove a namespace's size limit", { access: ["admin", "namespaceInQuery"] })),
  HttpApiEndpoint.get("keys", "/system/kv/keys", { query: { namespace, prefix: text, ...query }, success: Keys, error })
    .annotateMerge(summary("List a namespace's keys", { access })),
  HttpApiEndpoint.get("get", "/system/kv/value", { query: { namespace, key, maxBytes: number }, success: Value, error })
    .annotateMerge(summary("Read a key", { access })),
  HttpApiEndpoint.put("put", "/system/kv/value", {
    query: { namespace, key, metadata: text, expiration: number, expirationTtl: number, overwrite },
    ...upload
  }).annotateMerge(summary("Write a key", { access })),
  HttpApiEndpoint.delete("delete", "/system/kv/value", { query: { namespace, key }, success: Deleted, error })
    .annotateMerge(summary("Delete a key", { access })),
  HttpApiEndpoint.get("export", "/system/kv/export", {
    query: { namespace },
    success: HttpApiSchema.StreamUint8Array({ contentType: "application/octet-stream" }),
    error
  }).annotateMerge(summary("Stream a snapshot of a namespace as a JSON array", { access })),
  HttpApiEndpoint.post("import", "/system/kv/import", { query: { namespace, overwrite }, ...upload })
    .annotateMerge(summary("Write the keys in a JSON array of up to 4 MiB", { access, idempotent: true }))
) {}
