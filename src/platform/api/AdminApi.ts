/** The admin API under `/system`, as an `HttpApi`. The node's routes, the typed client and the OpenAPI document are
 * derived from it. */
import * as Effect from "effect/Effect"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiClient from "effect/http-api/HttpApiClient"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as OpenApi from "effect/http-api/OpenApi"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as CertificateSchemas from "../certificates/CertificateSchemas.ts"
import * as SecretSchemas from "../secrets/SecretSchemas.ts"
import * as TokenSchemas from "../tokens/TokenSchemas.ts"
import * as Baseline from "../upgrade/Baseline.ts"
import * as ActivityOrder from "./ActivityOrder.ts"
import * as ActivitySchemas from "./ActivitySchemas.ts"
import * as AlertSchemas from "./AlertSchemas.ts"
import * as BackupSchemas from "./BackupSchemas.ts"
import * as DomainSchemas from "./DomainSchemas.ts"
import { error, extensible, name, paged, query, refused, repeated, StartFailed, summary } from "./EndpointParts.ts"
import type { Policy } from "./EndpointPolicy.ts"
import * as GossipSchemas from "./GossipSchemas.ts"
import * as JobSchemas from "./JobSchemas.ts"
import { KvDataGroup } from "./KvDataGroup.ts"
import { KvGroup } from "./KvGroup.ts"
import { Machine } from "./MachineSchemas.ts"
import { OffsiteGroup } from "./OffsiteGroup.ts"
import * as ProjectFilter from "./ProjectFilter.ts"
import { ProjectsGroup } from "./ProjectsGroup.ts"
import * as ScheduleSchemas from "./ScheduleSchemas.ts"
import * as Schemas from "./Schemas.ts"
import { SecretsGroup } from "./SecretsGroup.ts"
import { SqlGroup } from "./SqlGroup.ts"
import * as TaskSchemas from "./TaskSchemas.ts"
import * as VolumeSchemas from "./VolumeSchemas.ts"
import { WorkflowsGroup } from "./WorkflowsGroup.ts"

export { Refused, StartFailed } from "./EndpointParts.ts"
export { KvDataGroup } from "./KvDataGroup.ts"
export { KvGroup } from "./KvGroup.ts"
export { OffsiteGroup } from "./OffsiteGroup.ts"
export { ProjectsGroup } from "./ProjectsGroup.ts"
export * from "./Schemas.ts"
export { SqlGroup } from "./SqlGroup.ts"
export { WorkflowsGroup } from "./WorkflowsGroup.ts"

const { maxBodyBytes } = GossipSchemas

/** Endpoints for membership, status, diagnostics and logs. */
export class ClusterGroup extends HttpApiGroup.make("cluster").add(
  HttpApiEndpoint.get("members", "/system/members", {
    query: { ...query, name: repeated, status: repeated, tag: repeated },
    success: paged(Schemas.Member),
    error
  }).annotateMerge(summary("List the members", { access: ["read", "always"] })),
  HttpApiEndpoint.get("status", "/system/status", { success: Schemas.Status, error })
    .annotateMerge(summary("Get this node's view of the cluster", { access: ["read", "always"] })),
  HttpApiEndpoint.get("doctor", "/system/doctor", { success: Schemas.Checkup, error })
    .annotateMerge(summary("Run diagnostic checks (takes a few seconds)", { access: ["read", "clusterWide"] })),
  HttpApiEndpoint.post("baseline", "/system/baseline", {
    payload: Schema.Struct({ node: Schema.String, functions: Baseline.Names }),
    success: Baseline.Baseline,
    error
  }).annotateMerge(summary("Record what works on a node, after starting the given functions", { idempotent: true })),
  HttpApiEndpoint.post("verify", "/system/baseline/verify", {
    payload: Schema.Struct({ node: Schema.String, baseline: Baseline.Baseline, accept: Baseline.Names }),
    success: Schema.Array(Baseline.Regression),
    error
  }).annotateMerge(summary("List the parts of a baseline that no longer work on a node", { idempotent: true })),
  HttpApiEndpoint.get("logs", "/system/logs", {
    query: Schemas.LogQuery,
    success: HttpApiSchema.StreamNdjson({ schema: Schemas.LogEvent }),
    error
  }).annotateMerge(summary("Stream logs from all nodes as newline-delimited JSON", {
    access: ["read", "functionInQuery"]
  })),
  HttpApiEndpoint.post("handover", "/system/handover", {
    payload: Schemas.Handover,
    success: Schemas.HandedOver,
    error
  }).annotateMerge(summary("Hand over the master role to another member", {
    idempotent: true,
    example: `{ "to": "n2" }`
  })),
  HttpApiEndpoint.post("forget", "/system/forget", { payload: Schemas.Forget, success: Schemas.Forgotten, error })
    .annotateMerge(summary("Mark a failed member as permanently gone", {
      idempotent: true,
      example: `{ "name": "n2" }`
    })),
  HttpApiEndpoint.get("machines", "/system/machines", { success: Schema.Array(Machine), error })
    .annotateMerge(summary("List the machines that `shoal machine` manages, including removed ones")),
  HttpApiEndpoint.put("saveMachine", "/system/machines", { payload: Machine, success: Machine, error })
    .annotateMerge(summary("Record that a machine was added or removed")),
  HttpApiEndpoint.post("leave", "/system/leave", { success: Schemas.Leaving.pipe(HttpApiSchema.status(202)), error })
    .annotateMerge(summary("Leave the cluster and shut down", { idempotent: true }))
) {}

/** Endpoints for events, queries and tags. Agents serve them too. */
export class GossipGroup extends HttpApiGroup.make("gossip").add(
  HttpApiEndpoint.get("changes", "/system/changes", {
    success: HttpApiSchema.StreamNdjson({ schema: GossipSchemas.Change }),
    error
  }).annotateMerge(summary("Stream membership changes, starting with a snapshot", { access: ["read", "clusterWide"] })),
  HttpApiEndpoint.get("events", "/system/events", {
    query: { name: repeated },
    success: HttpApiSchema.StreamNdjson({ schema: GossipSchemas.UserEvent }),
    error
  }).annotateMerge(summary("Stream user events", { access: ["read", "clusterWide"] })),
  HttpApiEndpoint.post("publish", "/system/events", {
    payload: GossipSchemas.Publish,
    success: GossipSchemas.Published.pipe(HttpApiSchema.status(202)),
    error
  }).annotateMerge(summary("Send an event to every member", {
    example: `{ "name": "deploy", "payload": "v2" }`,
    maxBodyBytes
  })),
  HttpApiEndpoint.post("query", "/system/queries", {
    payload: GossipSchemas.Query,
    success: GossipSchemas.QueryResults,
    error
  }).annotateMerge(summary("Run a query and collect the responses", {
    example: `{ "name": "load", "tags": { "role": "web" } }`,
    maxBodyBytes
  })),
  HttpApiEndpoint.get("tags", "/system/tags", { success: GossipSchemas.Tags, error })
    .annotateMerge(summary("Get this member's tags", { access: ["read", "clusterWide"] })),
  HttpApiEndpoint.post("changeTags", "/system/tags", {
    payload: GossipSchemas.ChangeTags,
    success: GossipSchemas.Tags,
    error
  }).annotateMerge(summary("Set or delete this member's tags", {
    idempotent: true,
    example: `{ "set": { "role": "web" }, "delete": ["zone"] }`,
    maxBodyBytes
  })),
  HttpApiEndpoint.post("join", "/system/join", {
    payload: GossipSchemas.Join,
    success: GossipSchemas.Join.pipe(HttpApiSchema.status(202)),
    error
  }).annotateMerge(summary("Join the cluster in the background through the given addresses", {
    idempotent: true,
    example: `{ "addresses": ["127.0.0.1:7946"] }`,
    maxBodyBytes
  }))
) {}

const deploy = {
  payload: Schemas.Deploy,
  success: Schemas.Deployed,
  error: [...error, StartFailed.pipe(HttpApiSchema.status(422)), refused(422)]
} as const
const deployPolicy: Policy = {
  access: ["deploy", "inHandler"],
  idempotent: true,
  example: `{ "service": "hello", "bundle": "BASE64", "env": {}, "limits": { "timeoutMs": 30000 } }`
}
const progress = HttpApiSchema.StreamNdjson({ schema: TaskSchemas.Progress })
const stopped = { params: name, success: TaskSchemas.Stopped, error }
const describe = { params: name, success: Schemas.Described, error }

/** Endpoints for deploying and managing functions. */
export class FunctionsGroup extends HttpApiGroup.make("functions").add(
  HttpApiEndpoint.get("list", "/system/functions", {
    query: { ...query, ...ProjectFilter.parameters, activity: Schema.optionalKey(Schema.Literals(["true", "false"])) },
    success: paged(Schemas.Listed),
    error
  }).annotateMerge(summary("List the functions", { access: ["read", "inHandler"] })),
  HttpApiEndpoint.get("ranking", "/system/activity", {
    query: {
      sort: Schema.optionalKey(Schema.Literals(ActivityOrder.keys)),
      filter: Schema.optionalKey(Schema.String),
      ...ProjectFilter.parameters,
      limit: query.limit,
      offset: Schema.optionalKey(Schema.Finite)
    },
    success: Schemas.Ranking,
    error
  }).annotateMerge(summary("Get the cluster's recent calls, and the functions that need attention first", {
    access: ["read", "inHandler"]
  })),
  HttpApiEndpoint.get("activity", "/system/functions/:name/activity", {
    params: name,
    success: ActivitySchemas.History,
    error
  })
    .annotateMerge(summary("Get a function's last hour and its last calls", { access: ["read", "functionInPath"] })),
  HttpApiEndpoint.get("describe", "/system/functions/:name", describe)
    .annotateMerge(summary("Describe a function and its versions", { access: ["read", "functionInPath"] })),
  HttpApiEndpoint.get("describeAsOpenFaas", "/system/function/:name", describe)
    .annotateMerge(summary("Describe a function (OpenFaaS-compatible path)", { access: ["read", "functionInPath"] })),
  HttpApiEndpoint.get("start", "/system/functions/:name/start", { params: name, success: TaskSchemas.Start, error })
    .annotateMerge(summary("Get how the live version starts", { access: ["read", "functionInPath"] })),
  HttpApiEndpoint.get("env", "/system/functions/:name/env", { params: name, success: TaskSchemas.Variables, error })
    .annotateMerge(summary("List the live version's variables", { access: ["deploy", "functionInPath"] })),
  HttpApiEndpoint.post("deploy", "/system/functions", deploy)
    .annotateMerge(summary("Deploy a version after checking that it starts", deployPolicy)),
  HttpApiEndpoint.put("update", "/system/functions", deploy)
    .annotateMerge(summary("Deploy a version (same as POST)", deployPolicy)),
  HttpApiEndpoint.post("change", "/system/functions/:name/update", {
    ...deploy,
    params: name,
    payload: TaskSchemas.Update
  }).annotateMerge(summary("Deploy the live version's code with changed variables or settings", {
    access: ["deploy", "functionInPath"],
    example: `{ "env": { "LEVEL": "debug" }, "unset": ["OLD"] }`
  })),
  HttpApiEndpoint.post("restart", "/system/functions/:name/restart", { params: name, success: progress, error })
    .annotateMerge(summary("Replace a function's instances and background processes on every node", {
      access: ["deploy", "functionInPath"]
    })),
  HttpApiEndpoint.post("run", "/system/functions/:name/run", {
    params: name,
    payload: TaskSchemas.Run,
    success: progress,
    error
  }).annotateMerge(summary("Run a command with the live version's files, variables and secrets", {
    access: ["deploy", "functionInPath"],
    example: `{ "command": "node migrate.js" }`
  })),
  HttpApiEndpoint.post("input", "/system/functions/:name/input", {
    params: name,
    payload: TaskSchemas.Input,
    success: TaskSchemas.Written,
    error
  }).annotateMerge(
    summary("Write to the standard input of a running command", { access: ["deploy", "functionInPath"] })
  ),
  HttpApiEndpoint.post("stop", "/system/functions/:name/stop", { ...stopped, payload: TaskSchemas.Stop })
    .annotateMerge(summary("Take a function offline behind a maintenance page", {
      access: ["deploy", "functionInPath"],
      idempotent: true,
      optionalBody: true
    })),
  HttpApiEndpoint.post("resume", "/system/functions/:name/start", stopped)
    .annotateMerge(
      summary("Bring a stopped function back", { access: ["deploy", "functionInPath"], idempotent: true })
    ),
  HttpApiEndpoint.post("rollback", "/system/functions/:name/rollback", {
    params: name,
    payload: Schemas.Rollback,
    success: Schemas.RolledBack,
    error: deploy.error
  }).annotateMerge(summary("Roll back to an earlier version", {
    access: ["deploy", "functionInPath"],
    example: `{ "version": "3f2a9c" }`,
    optionalBody: true
  })),
  HttpApiEndpoint.get("rollout", "/system/functions/:name/rollout", { params: name, success: Schemas.Rollout, error })
    .annotateMerge(summary("Get the status of a rollout", { access: ["read", "functionInPath"] })),
  HttpApiEndpoint.post("changeRollout", "/system/functions/:name/rollout", {
    params: name,
    payload: Schemas.RolloutCommand,
    success: Schemas.Rollout,
    error
  }).annotateMerge(summary("Promote, pause, resume or abort a rollout", {
    access: ["deploy", "functionInPath"],
    example: `{ "action": "promote" }`
  })),
  HttpApiEndpoint.delete("remove", "/system/functions", { payload: Schemas.Remove, success: Schemas.Removed, error })
    .annotateMerge(summary("Remove a function and all its versions", {
      access: ["deploy", "inHandler"],
      example: `{ "functionName": "hello" }`
    })),
  HttpApiEndpoint.delete("erase", "/system/functions/:name/versions/:version", {
    params: { ...name, version: Schema.String },
    success: Schemas.Erased,
    error
  }).annotateMerge(summary("Erase an unused version from every node", { access: ["deploy", "functionInPath"] })),
  HttpApiEndpoint.delete("removeAlias", "/system/functions/:name/aliases/:alias", {
    params: { ...name, alias: Schema.String },
    success: Schemas.Removed,
    error
  }).annotateMerge(summary("Remove an alias and keep its version", { access: ["deploy", "functionInPath"] })),
  HttpApiEndpoint.post("missingFiles", "/system/files", { payload: Schemas.Parts, success: Schemas.Missing, error })
    .annotateMerge(summary("List the parts of a function's assets that still need to be uploaded", {
      access: ["deploy", "always"],
      idempotent: true,
      example: `{ "digests": ["SHA256"] }`
    })),
  HttpApiEndpoint.put("sendFile", "/system/files/:digest", {
    params: { digest: Schema.String },
    payload: Schema.Uint8Array.pipe(HttpApiSchema.asUint8Array()),
    success: Schemas.Received,
    error
  }).annotateMerge(summary("Upload one part of a function's assets", { access: ["deploy", "always"] })),
  HttpApiEndpoint.get("backup", "/system/backup", {
    query: { allowMissing: Schema.optionalKey(Schema.Boolean) },
    success: HttpApiSchema.StreamUint8Array({ contentType: "application/x-tar" }),
    error
  }).annotateMerge(summary("Stream a backup of all functions, including their secrets")),
  HttpApiEndpoint.post("backupWithPassphrase", "/system/backup", {
    query: { allowMissing: Schema.optionalKey(Schema.Boolean) },
    payload: SecretSchemas.PassphraseKey,
    success: HttpApiSchema.StreamUint8Array({ contentType: "application/x-tar" }),
    error
  }).annotateMerge(summary("Stream a backup with passphrase recovery enabled for its secrets", {
    idempotent: true,
    redactedError: `expected JSON such as { "salt": "32 HEX DIGITS", "key": "64 HEX DIGITS" }`
  })),
  HttpApiEndpoint.put("sendBundle", "/system/bundles/:digest", {
    params: { digest: Schema.String },
    payload: Schema.Uint8Array.pipe(HttpApiSchema.asUint8Array()),
    success: Schemas.Received,
    error
  }).annotateMerge(summary("Upload a bundle from a backup")),
  HttpApiEndpoint.post("restore", "/system/restore", {
    payload: BackupSchemas.Restore,
    success: BackupSchemas.Restored,
    error
  }).annotateMerge(summary("Restore one function from a backup", {
    idempotent: true,
    redactedError: "the body must contain a JSON function record from a backup (functions/NAME/record/SHA256)"
  }))
) {}

/** Endpoints for cluster upgrades. */
export class ReleaseGroup extends HttpApiGroup.make("release").add(
  HttpApiEndpoint.get("status", "/system/release", { success: Schemas.ReleaseStatus, error })
    .annotateMerge(summary("Get the cluster's upgrade status", { access: ["read", "always"] })),
  HttpApiEndpoint.post("change", "/system/release", {
    payload: Schemas.ReleaseCommand,
    success: Schemas.ReleaseStatus,
    error
  }).annotateMerge(summary("Start or control a cluster upgrade", { example: `{ "action": "apply" }` }))
) {}

/** Endpoints for rotating cluster keys. */
export class KeysGroup extends HttpApiGroup.make("keys").add(
  HttpApiEndpoint.get("list", "/system/keys", { success: Schema.Array(Schemas.NodeKeys), error })
    .annotateMerge(summary("List every member's key fingerprints")),
  HttpApiEndpoint.post("install", "/system/keys", {
    payload: Schemas.InstallKey,
    success: Schema.Array(Schemas.Outcome),
    error
  }).annotateMerge(summary("Install a key on every member", {
    idempotent: true,
    redactedError: `expected JSON such as { "key": "BASE64" }`
  })),
  HttpApiEndpoint.delete("remove", "/system/keys", {
    payload: Schemas.KeyStep,
    success: Schema.Array(Schemas.Outcome),
    error
  }).annotateMerge(summary("Remove a key from every member", { example: `{ "id": "FINGERPRINT" }` })),
  HttpApiEndpoint.post("use", "/system/keys/use", {
    payload: Schemas.KeyStep,
    success: Schema.Array(Schemas.Outcome),
    error
  }).annotateMerge(summary("Make an installed key the primary key", {
    idempotent: true,
    example: `{ "id": "FINGERPRINT" }`
  }))
) {}

/** Endpoints for the domains that functions are served on. */
export class DomainsGroup extends HttpApiGroup.make("domains").add(
  HttpApiEndpoint.get("list", "/system/domains", { query, success: paged(DomainSchemas.Domain), error })
    .annotateMerge(summary("List the domains", { access: ["read", "inHandler"] })),
  HttpApiEndpoint.post("add", "/system/domains", { payload: DomainSchemas.Add, success: DomainSchemas.Changed, error })
    .annotateMerge(summary("Route a domain to a function", {
      access: ["deploy", "inHandler"],
      idempotent: true,
      example: `{ "domain": "shop.example.com", "function": "shop" }`
    })),
  HttpApiEndpoint.delete("remove", "/system/domains", {
    payload: DomainSchemas.Remove,
    success: DomainSchemas.Changed,
    error
  }).annotateMerge(summary("Remove a domain", {
    access: ["deploy", "inHandler"],
    example: `{ "domain": "shop.example.com" }`
  }))
) {}

const job = { id: Schema.String }

/** Endpoints for background jobs. Jobs are created with `POST /async-function/NAME`. */
export class JobsGroup extends HttpApiGroup.make("jobs").add(
  HttpApiEndpoint.get("queues", "/system/queues", {
    query: JobSchemas.queueFilter,
    success: Schema.Array(JobSchemas.Queue),
    error
  }).annotateMerge(summary("Count each function's jobs by state", { access: ["read", "inHandler"] })),
  HttpApiEndpoint.get("list", "/system/jobs", {
    query: { ...query, ...ProjectFilter.parameters, ...JobSchemas.filter },
    success: paged(JobSchemas.Job),
    error
  }).annotateMerge(summary("List jobs, newest first", { access: ["read", "functionInQuery"] })),
  HttpApiEndpoint.get("get", "/system/jobs/:id", { params: job, success: JobSchemas.Detail, error })
    .annotateMerge(summary("Get a job and its request", { access: ["deploy", "inHandler"] })),
  HttpApiEndpoint.post("retry", "/system/jobs/:id/retry", { params: job, success: JobSchemas.Job, error })
    .annotateMerge(summary("Requeue a dead or cancelled job, or run a waiting job now", {
      access: ["deploy", "inHandler"]
    })),
  HttpApiEndpoint.post("cancel", "/system/jobs/:id/cancel", { params: job, success: JobSchemas.Job, error })
    .annotateMerge(summary("Cancel a job", { access: ["deploy", "inHandler"], idempotent: true }))
) {}

/** Endpoints for TLS certificates. They never return a private key. */
export class CertificatesGroup extends HttpApiGroup.make("certificates").add(
  HttpApiEndpoint.get("list", "/system/certificates", { query, success: paged(CertificateSchemas.Listed), error })
    .annotateMerge(summary("List the certificate status of each host", { access: ["read", "inHandler"] })),
  HttpApiEndpoint.post("add", "/system/certificates", {
    payload: CertificateSchemas.Add,
    success: CertificateSchemas.Added,
    error
  }).annotateMerge(summary("Install a certificate and its private key", {
    idempotent: true,
    redactedError: `expected JSON such as { "chain": "PEM", "key": "PEM" }`
  })),
  HttpApiEndpoint.delete("remove", "/system/certificates", {
    payload: CertificateSchemas.Host,
    success: CertificateSchemas.Host,
    error
  }).annotateMerge(summary("Remove a host's certificate", { example: `{ "host": "shop.example.com" }` })),
  HttpApiEndpoint.post("renew", "/system/certificates/renew", {
    payload: CertificateSchemas.Host,
    success: CertificateSchemas.Host.pipe(HttpApiSchema.status(202)),
    error
  }).annotateMerge(summary("Start an ACME order for a host", { example: `{ "host": "shop.example.com" }` }))
) {}

/** Endpoints for schedules. Schedules are created by deploying a version with `options.schedules`. */
export class SchedulesGroup extends HttpApiGroup.make("schedules").add(
  HttpApiEndpoint.get("list", "/system/schedules", {
    query: { ...query, ...ProjectFilter.parameters, function: Schema.optionalKey(Schema.String) },
    success: paged(ScheduleSchemas.Schedule),
    error
  }).annotateMerge(summary("List schedules with their next, last and skipped runs", { access: ["read", "inHandler"] })),
  HttpApiEndpoint.post("run", "/system/schedules/:name/run", {
    params: name,
    payload: ScheduleSchemas.Run,
    success: ScheduleSchemas.Started.pipe(HttpApiSchema.status(202)),
    error
  }).annotateMerge(summary("Run a function's schedule now", {
    access: ["deploy", "functionInPath"],
    example: `{ "schedule": "0 3 * * *" }`,
    optionalBody: true
  }))
) {}

export { SecretsGroup }

/** Endpoints for managing access tokens. */
export class TokensGroup extends HttpApiGroup.make("tokens").add(
  HttpApiEndpoint.get("identity", "/system/identity", { success: TokenSchemas.Identity, error })
    .annotateMerge(summary("Describe the access token used for this request", { access: ["read", "always"] })),
  HttpApiEndpoint.get("list", "/system/tokens", { success: Schema.Array(TokenSchemas.Listed), error })
    .annotateMerge(summary("List the access tokens")),
  HttpApiEndpoint.post("create", "/system/tokens", {
    payload: TokenSchemas.Create,
    success: TokenSchemas.Created,
    error
  }).annotateMerge(summary("Create an access token", {
    example: `{ "name": "ci", "scope": "deploy", "functions": ["shop"] }`
  })),
  HttpApiEndpoint.delete("revoke", "/system/tokens/:name", { params: name, success: TokenSchemas.Revoked, error })
    .annotateMerge(summary("Revoke an access token by name or ID")),
  HttpApiEndpoint.post("restore", "/system/restore/tokens", {
    payload: TokenSchemas.Restore,
    success: Schema.Array(TokenSchemas.Restored),
    error
  }).annotateMerge(summary("Restore access tokens from a backup", {
    idempotent: true,
    example: `{ "tokens": [ENTRY] }, where ENTRY is a file under tokens/ in a backup`
  }))
) {}

const changed = { params: name, success: VolumeSchemas.Changed, error }

/** Endpoints for volumes. A deploy with `options.volumes` creates one, which is named after its function. */
export class VolumesGroup extends HttpApiGroup.make("volumes").add(
  HttpApiEndpoint.get("list", "/system/volumes", { success: Schema.Array(VolumeSchemas.Volume), error })
    .annotateMerge(summary("List the volumes and their snapshots", { access: ["read", "inHandler"] })),
  HttpApiEndpoint.get("platforms", "/system/platforms", { success: Schema.Array(Schema.String), error })
    .annotateMerge(summary("List the nodes' platforms, such as linux-x64-glibc", { access: ["read", "always"] })),
  HttpApiEndpoint.get("describe", "/system/volumes/:name", { params: name, success: VolumeSchemas.Volume, error })
    .annotateMerge(
      summary("Describe a volume, and find its snapshots' copies", { access: ["read", "functionInPath"] })
    ),
  HttpApiEndpoint.post("snapshot", "/system/volumes/:name/snapshot", changed)
    .annotateMerge(summary("Take a snapshot of a volume", { access: ["deploy", "functionInPath"], idempotent: true })),
  HttpApiEndpoint.post("configure", "/system/volumes/:name/settings", { ...changed, payload: VolumeSchemas.Settings })
    .annotateMerge(summary("Change a volume's settings", { idempotent: true, example: `{ "intervalMs": 60000 }` })),
  HttpApiEndpoint.post("restore", "/system/volumes/:name/restore", { ...changed, payload: VolumeSchemas.Restore })
    .annotateMerge(summary("Return a volume to a snapshot", {
      access: ["deploy", "functionInPath"],
      example: `{ "snapshot": "3f2a9c" }`,
      optionalBody: true
    })),
  HttpApiEndpoint.post("move", "/system/volumes/:name/move", { ...changed, payload: VolumeSchemas.Target })
    .annotateMerge(summary("Move a volume to another node", { example: `{ "node": "n2" }`, optionalBody: true })),
  HttpApiEndpoint.get("export", "/system/volumes/:name/export", {
    params: name,
    query: { snapshot: Schema.optionalKey(Schema.String), current: Schema.optionalKey(Schema.Boolean) },
    success: HttpApiSchema.StreamUint8Array({ contentType: "application/x-tar" }),
    error
  }).annotateMerge(summary("Stream a snapshot of a volume as a tar file", { access: ["deploy", "functionInPath"] })),
  HttpApiEndpoint.put("sendBlob", "/system/volume-blobs/:digest", {
    params: { digest: Schema.String },
    payload: Schema.Uint8Array.pipe(HttpApiSchema.asUint8Array()),
    success: Schemas.Received,
    error
  }).annotateMerge(summary("Upload one blob of a snapshot")),
  HttpApiEndpoint.post("import", "/system/volumes/:name/import", { ...changed, payload: VolumeSchemas.Import })
    .annotateMerge(summary("Replace a volume's data with an uploaded snapshot")),
  HttpApiEndpoint.delete("remove", "/system/volumes/:name", { params: name, success: Schemas.Removed, error })
    .annotateMerge(summary("Delete a volume that is not in use, and its snapshots"))
) {}

const alerts = { success: AlertSchemas.Status, error }

/** Endpoints for the webhook and the heartbeat URL. */
export class AlertsGroup extends HttpApiGroup.make("alerts").add(
  HttpApiEndpoint.get("status", "/system/alerts", alerts)
    .annotateMerge(summary("Get the state of alerts, without their URLs", { access: ["read", "clusterWide"] })),
  HttpApiEndpoint.put("change", "/system/alerts", { ...alerts, payload: AlertSchemas.Change })
    .annotateMerge(summary("Set the webhook or the heartbeat URL", { redactedError: "expected HTTP or HTTPS URLs" })),
  HttpApiEndpoint.post("test", "/system/alerts/test", alerts)
    .annotateMerge(summary("Send a test notification and a heartbeat"))
) {}

/** Endpoints that support the dashboard at `/ui`. */
export class PageGroup extends HttpApiGroup.make("page").add(
  HttpApiEndpoint.post("token", "/system/token", { success: Schemas.PageToken, error })
    .annotateMerge(summary("Get this node's dashboard token", { idempotent: true })),
  HttpApiEndpoint.post("call", "/system/call", {
    payload: Schemas.Call,
    success: Schema.Uint8Array.pipe(HttpApiSchema.asUint8Array()),
    error
  }).annotateMerge(
    summary("Call a function and return one JSON line with the status and headers, followed by the body")
  )
) {}

/** The complete admin API. */
export class Api
  extends HttpApi.make("shoal").add(ClusterGroup).add(FunctionsGroup).add(ReleaseGroup).add(KeysGroup).add(PageGroup)
    .add(GossipGroup).add(SecretsGroup).add(DomainsGroup).add(TokensGroup).add(JobsGroup).add(CertificatesGroup)
    .add(SchedulesGroup).add(VolumesGroup).add(OffsiteGroup).add(AlertsGroup).add(KvGroup).add(KvDataGroup).add(
      SqlGroup
    )
    .add(ProjectsGroup).add(WorkflowsGroup)
    .annotateMerge(
      OpenApi.annotations({
        title: "Shoal",
        version: "1",
        description:
          "Manages a cluster through any of its nodes. Requests require a bearer token from `shoal token create` or `shoal key token`.",
        servers: [{ url: "http://127.0.0.1:8080", description: "The default address of a local node" }],
        transform: (spec) => ({
          ...spec,
          components: {
            schemas: extensible(spec["components"]["schemas"]),
            securitySchemes: { clusterKey: { type: "http", scheme: "bearer" } }
          }
        })
      })
    )
{}

/** Returns the OpenAPI 3.1 document that nodes serve at `/system/openapi.json`. */
export const document = (): OpenApi.OpenAPISpec => {
  // Name the schemas so that client generators emit each type once, instead of once for every endpoint that uses it.
  const names = new Map(
    Object.entries<unknown>(Schemas).flatMap(([name, shape]) =>
      Schema.isSchema(shape) ? [[shape.ast, name] as const] : []
    )
  )
  return OpenApi.fromApi(Api, { referencePolicy: ({ ast, identifier }) => identifier ?? names.get(ast) })
}

/** The address and credentials for `client`. */
export interface ClientOptions {
  /** The node's URL. Default: `http://127.0.0.1:8080`. For an embedded node, pass `server` from `Functions.Platform`. */
  readonly server?: string | undefined
  /** The bearer token that `shoal token create` or `shoal key token` prints, if the node needs one. */
  readonly token?: string | undefined
}

/** A typed client with one method per endpoint, such as `cluster.members` and `functions.deploy`. */
export type Client = HttpApiClient.ForApi<typeof Api>

/** Creates a typed client for one node. Uses the `HttpClient` service if one is provided, and `fetch` otherwise.
 *
 * @example const status = Effect.flatMap(AdminApi.client(), (client) => client.cluster.status({})) */
export const client = Effect.fnUntraced(function*(options: ClientOptions = {}): Effect.fn.Return<Client> {
  const { server = "http://127.0.0.1:8080", token } = options
  const given = yield* Effect.serviceOption(HttpClient.HttpClient)
  const plain = Option.isSome(given) ? given.value : yield* Effect.provide(HttpClient.HttpClient, FetchHttpClient.layer)
  const httpClient = HttpClient.mapRequest(
    plain,
    (request) => token === undefined ? request : HttpClientRequest.bearerToken(request, token)
  )
  return yield* HttpApiClient.makeWith(Api, { httpClient, baseUrl: server })
})
