/** The part of `AdminApi` that declares the endpoints for workflows. */
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as Schema from "effect/Schema"
import { error, paged, query, summary } from "./EndpointParts.ts"
import { Cancel, Count, Detail, Execution, State, Woken } from "./WorkflowSchemas.ts"

const text = Schema.optionalKey(Schema.String)
/** Each workflow, and each environment of a project, may have an execution with the same ID. */
const one = { params: { id: Schema.String }, query: { function: text, workflow: text }, error }

/** Endpoints for the executions of workflows. A limited token sees only those of its functions. */
export class WorkflowsGroup extends HttpApiGroup.make("workflows").add(
  HttpApiEndpoint.get("counts", "/system/workflows", { success: Schema.Array(Count), error })
    .annotateMerge(summary("Count each workflow's executions by state", { access: ["read", "inHandler"] })),
  HttpApiEndpoint.post("wake", "/system/workflows/wake", {
    query: { function: text, namespace: text, after: text },
    success: Woken,
    error
  }).annotateMerge(
    summary("Replace the lost jobs of up to 500 executions", { access: ["deploy", "inHandler"], idempotent: true })
  ),
  HttpApiEndpoint.get("list", "/system/executions", {
    query: { ...query, function: text, workflow: text, key: text, state: Schema.optionalKey(Schema.Array(State)) },
    success: paged(Execution),
    error
  }).annotateMerge(
    summary("List executions by function, state and workflow, or find them by key", { access: ["read", "inHandler"] })
  ),
  HttpApiEndpoint.get("get", "/system/executions/:id", { ...one, success: Detail })
    .annotateMerge(summary("Get an execution and its steps", { access: ["read", "inHandler"] })),
  HttpApiEndpoint.post("cancel", "/system/executions/:id/cancel", { ...one, payload: Cancel, success: Execution })
    .annotateMerge(summary("Interrupt an execution, which runs its compensations", {
      access: ["deploy", "inHandler"],
      idempotent: true,
      optionalBody: true
    })),
  HttpApiEndpoint.post("resume", "/system/executions/:id/resume", { ...one, success: Execution })
    .annotateMerge(summary("Resume a suspended execution", { access: ["deploy", "inHandler"] })),
  HttpApiEndpoint.post("retry", "/system/executions/:id/retry", { ...one, success: Execution })
    .annotateMerge(summary("Continue a failed execution from its failed step", { access: ["deploy", "inHandler"] }))
) {}
