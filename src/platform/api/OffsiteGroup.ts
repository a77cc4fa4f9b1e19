/** The part of `AdminApi` that declares the endpoints for off-site backups. */
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as Schema from "effect/Schema"
import { error, summary } from "./EndpointParts.ts"
import { Lineage } from "./LineageSchema.ts"
import { Enable, Listed, Preview, Restored, Status } from "./OffsiteSchemas.ts"

const status = { success: Status, error }
const redactedError = "expected JSON with a valid url, schedule, keep and passphrase, and credentials for a bucket"

/** Endpoints for scheduled off-site backups. They never return the credentials or the key. */
export class OffsiteGroup extends HttpApiGroup.make("offsite").add(
  HttpApiEndpoint.get("status", "/system/offsite", status)
    .annotateMerge(
      summary("Get the schedule of off-site backups, and the last good one", { access: ["read", "clusterWide"] })
    ),
  HttpApiEndpoint.put("enable", "/system/offsite", { ...status, payload: Enable })
    .annotateMerge(summary("Check a destination, schedule backups to it, and start one", { redactedError })),
  HttpApiEndpoint.post("preview", "/system/offsite/preview", { payload: Enable, success: Preview, error })
    .annotateMerge(
      summary("Show the backups that a change of settings would delete", { idempotent: true, redactedError })
    ),
  HttpApiEndpoint.get("list", "/system/offsite/backups", { success: Schema.Array(Listed), error })
    .annotateMerge(summary("List the backups in the destination, with their clusters and gaps")),
  HttpApiEndpoint.get("lineage", "/system/offsite/lineage", { success: Lineage, error })
    .annotateMerge(
      summary("Get the record that tells this cluster's backups from a copy's", { access: ["read", "clusterWide"] })
    ),
  HttpApiEndpoint.put("restored", "/system/offsite/restored", { payload: Restored, success: Restored, error })
    .annotateMerge(summary("Record the restore of a copy's backup, so that its history can be adopted")),
  HttpApiEndpoint.post("run", "/system/offsite/run", status)
    .annotateMerge(summary("Start an off-site backup", { idempotent: true })),
  HttpApiEndpoint.delete("disable", "/system/offsite", status).annotateMerge(summary("Stop taking off-site backups"))
) {}
