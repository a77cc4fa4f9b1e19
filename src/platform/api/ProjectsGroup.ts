/** The part of `AdminApi` that declares the endpoints for projects. */
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as Schema from "effect/Schema"
import { error, name, refused, StartFailed, summary } from "./EndpointParts.ts"
import * as ProjectSchemas from "./ProjectSchemas.ts"
import * as Schemas from "./Schemas.ts"

const access = ["deploy", "projectInPath"] as const
/** Labels the revision. */
const commit = Schema.optionalKey(Schema.String)
const change = {
  params: name,
  payload: ProjectSchemas.Deploy,
  success: ProjectSchemas.Outcome,
  error: [...error, StartFailed.pipe(HttpApiSchema.status(422)), refused(422)]
} as const

/** Endpoints for deploying many functions as one project, and for its previews. */
export class ProjectsGroup extends HttpApiGroup.make("projects").add(
  HttpApiEndpoint.get("list", "/system/projects", { success: Schema.Array(ProjectSchemas.Listed), error })
    .annotateMerge(
      summary("List the projects, their environments and their previews", { access: ["read", "inHandler"] })
    ),
  HttpApiEndpoint.get("show", "/system/projects/:name", { params: name, success: ProjectSchemas.Listed, error })
    .annotateMerge(
      summary("List a project's revisions, even after its removal", { access: ["read", "projectInPath"] })
    ),
  HttpApiEndpoint.post("plan", "/system/projects/:name/plan", { ...change, error })
    .annotateMerge(summary("Validate a project, and list what a deploy would change", { access, idempotent: true })),
  HttpApiEndpoint.put("sendBundle", "/system/projects/:name/bundles/:digest", {
    params: { ...name, digest: Schema.String },
    payload: Schema.Uint8Array.pipe(HttpApiSchema.asUint8Array()),
    success: Schemas.Received,
    error
  }).annotateMerge(summary("Upload the code of a new or changed function, optionally with gzip", { access })),
  HttpApiEndpoint.post("deploy", "/system/projects/:name/deploy", { ...change, query: { commit } })
    .annotateMerge(summary("Start every changed function, and then make them live", { access, idempotent: true })),
  HttpApiEndpoint.post("rollback", "/system/projects/:name/rollback", { ...change, payload: ProjectSchemas.Rollback })
    .annotateMerge(summary("Return a project to another revision", { access, optionalBody: true })),
  HttpApiEndpoint.delete("remove", "/system/projects/:name", {
    params: name,
    payload: ProjectSchemas.Remove,
    success: ProjectSchemas.Removed,
    error
  }).annotateMerge(summary("Remove a project's functions, or a preview with its data", { access }))
) {}
