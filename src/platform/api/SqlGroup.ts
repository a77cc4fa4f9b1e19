/** The part of `AdminApi` that declares the endpoints for SQL databases. `GET /system/kv/export` reads one. */
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as Schema from "effect/Schema"
import { error, refused, summary } from "./EndpointParts.ts"
import * as SqlSchemas from "./SqlSchemas.ts"

const query = { namespace: Schema.String }
const errors = [...error, refused(422)] as const
/** A token that can deploy could already do all of this with code. */
const access = ["deploy", "namespaceInQuery"] as const

/** Endpoints for SQL databases. */
export class SqlGroup extends HttpApiGroup.make("sql").add(
  HttpApiEndpoint.post("query", "/system/sql/query", {
    query,
    payload: SqlSchemas.Query,
    success: SqlSchemas.Results,
    error: errors
  }).annotateMerge(
    summary("Run statements as one transaction", { access, redactedError: "expected a list of statements" })
  ),
  HttpApiEndpoint.post("migrate", "/system/sql/migrate", {
    query,
    payload: SqlSchemas.Choices,
    success: SqlSchemas.Changed,
    error: errors
  }).annotateMerge(summary("Apply the migrations of the live versions", { access, idempotent: true })),
  HttpApiEndpoint.post("plan", "/system/sql/plan", {
    query,
    payload: SqlSchemas.DryRun,
    success: SqlSchemas.Changed,
    error: errors
  }).annotateMerge(summary("List the migrations that a deploy would apply", { access, idempotent: true })),
  HttpApiEndpoint.put("upload", "/system/sql/upload", {
    query: { ...query, upload: Schema.String, offset: Schema.Finite },
    payload: Schema.Uint8Array.pipe(HttpApiSchema.asUint8Array()),
    success: SqlSchemas.Received,
    error: errors
  }).annotateMerge(summary("Send up to 4 MiB of a SQLite file", { access })),
  HttpApiEndpoint.post("replace", "/system/sql/replace", {
    query,
    payload: SqlSchemas.Replacement,
    success: SqlSchemas.Changed,
    error: errors
  }).annotateMerge(summary("Replace a database with an uploaded file", { access }))
) {}
