/** The errors, parameters and annotations that the admin API's endpoints share. */
import * as Context from "effect/Context"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as OpenApi from "effect/http-api/OpenApi"
import * as Schema from "effect/Schema"
import { Policy } from "./EndpointPolicy.ts"

const refusal = {
  component: Schema.String,
  reason: Schema.String,
  callId: Schema.String,
  retryable: Schema.Boolean,
  message: Schema.optionalKey(Schema.String)
}

/** The node rejected a request or could not complete it. Retry if `retryable` is true. After a 4xx status nothing
 * has changed; after a 5xx status a write may still take effect. */
export class Refused extends Schema.Error<Refused>("Refused")(refusal) {}

/** The version failed its startup check, so nothing changed. Fix the function and deploy again. */
export class StartFailed extends Schema.Error<StartFailed>("StartFailed")({
  ...refusal,
  /** The function's name. */
  name: Schema.optionalKey(Schema.String),
  version: Schema.String,
  node: Schema.String,
  /** The version that is still serving, if any. */
  serving: Schema.NullOr(Schema.String),
  error: Schema.String,
  source: Schema.NullOr(Schema.Struct({ file: Schema.String, line: Schema.Finite, column: Schema.Finite })),
  remedy: Schema.NullOr(Schema.String),
  /** Null if the function did not exit by itself. */
  exitCode: Schema.optionalKey(Schema.NullOr(Schema.Finite)),
  /** The function's last log lines. */
  lines: Schema.Array(Schema.String)
}) {}

export const refused = <Status extends number>(status: Status) => Refused.pipe(HttpApiSchema.status(status))
export const error = [
  refused(400),
  refused(403),
  refused(404),
  refused(409),
  refused(413),
  refused(500),
  refused(503)
] as const

/** Pagination parameters. `limit` is the page size. To get the next page, set `after` to the value of the previous
 * response's `x-shoal-next` header. */
export const query = { limit: Schema.optionalKey(Schema.Finite), after: Schema.optionalKey(Schema.String) }
export const paged = <S extends Schema.Top>(item: S) =>
  HttpApiSchema.WithHeaders(Schema.Array(item), { "x-shoal-next": Schema.optionalKey(Schema.String) })

export const repeated = Schema.optionalKey(Schema.Array(Schema.String))
export const name = { name: Schema.String }

/** Gives an endpoint its OpenAPI summary and its policy. */
export const summary = (summary: string, policy: Policy = {}) =>
  OpenApi.annotations({
    summary,
    transform: (operation) => ({
      ...operation,
      security: [{}, { clusterKey: [] }],
      responses: extensible(operation["responses"])
    })
  }).pipe(Context.add(Policy, policy))

/** Changes response schemas to allow unknown properties, because later releases may add fields to responses. */
export const extensible = (schemas: unknown): unknown =>
  JSON.parse(
    JSON.stringify(schemas, (key, value) => key === "additionalProperties" && value === false ? undefined : value)
  )
