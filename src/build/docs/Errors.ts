/** Builds the error reference. Statuses and retry rules come from the source, and every reason needs a description here. */
import * as AdminError from "../../admin/AdminError.ts"
import { NotErased } from "../../catalog/CatalogRpc.ts"
import { HandoverRefused } from "../../cluster/ClusterError.ts"
import * as CallError from "../../gateway/dispatch/CallError.ts"
import { KeyringError } from "../../membership/Keyring.ts"
import { RolloutRefused } from "../../rollout/RolloutController.ts"
import { UpgradeRefused } from "../../upgrade/Upgrades.ts"
import { parseDirectory, property } from "./Repository.ts"

type Rows = ReadonlyArray<ReadonlyArray<string>>

const callDescriptions: Readonly<Record<CallError.Reason, string>> = {
  "bad-request": "The request is malformed, incomplete or has no valid `Host` header.",
  forbidden: "The admin request needs a valid token.",
  "not-found": "The function, alias, version or path does not exist.",
  "method-not-allowed": "TRACE and CONNECT are not supported.",
  "request-timeout": "The client took too long to send the request.",
  "body-too-large": "The request body exceeds the limit, which you can raise with `--body`.",
  "expectation-failed": "The `Expect` header has a value other than `100-continue`.",
  concurrency: "The function is overloaded. Add a node, or raise `--concurrency` or `--instances`.",
  "headers-too-large": "The request headers exceed the size or count limit.",
  "handler-error": "The handler threw an error or did not return a response.",
  "not-implemented": "The request uses a transfer encoding other than `chunked`.",
  "bad-reply": "The function returned an invalid status or header.",
  crashed: "The instance exited during the call.",
  "out-of-memory": "The instance exceeded its `--memory` limit.",
  "over-cpu": "This reason is reserved and is never returned.",
  "host-crash": "The executor host crashed, possibly because of another function.",
  "start-failed": "The function failed to start.",
  "peer-lost": "The connection to the node running the call was lost.",
  "no-capacity": "The node is overloaded, or no node has room for another instance.",
  draining: "The node is shutting down. If the call had started, retry it only if it is idempotent.",
  unavailable: "The node cannot yet determine whether the function exists.",
  timeout: "The call exceeded the function's `--timeout`.",
  loop: "The call was nested too deeply or forwarded too many times. The `path` field lists the nodes involved."
}

const adminDescriptions: Readonly<Record<string, string>> = {
  aborted: "The handover was aborted, and the master is unchanged.",
  "already-master": "The handover target is already the master.",
  "backup-locked": "The backup's secrets need the original cluster key or the passphrase.",
  "bad-key": "The value is not a valid cluster key.",
  "bad-request": "The request is invalid, and the message identifies the field.",
  busy: "Another handover is in progress.",
  draining: "The node is shutting down. A change that was already in progress may have been applied.",
  full: "The keyring is full.",
  "deploy-in-progress": "Another deploy or a rollout of the function got in the way. Try again when it has finished.",
  "domain-taken": "Another function owns the domain. Move it with `shoal domains add --force`.",
  "in-use": "The key or version is still in use.",
  internal: "Shoal hit a bug. Check the node's log for details.",
  "job-state": "The job cannot be retried or cancelled in its current state.",
  "method-not-allowed": "The route supports only the methods in the `Allow` header.",
  "no-capacity": "The node is too busy to handle the request.",
  "process-failed": "A background process exited during the deploy's check, so nothing was deployed.",
  "release-failed": "The release command failed or timed out, so nothing was deployed.",
  "restart-failed": "A replacement instance or background process did not start, so the restart stopped.",
  "no-job": "No job has this ID. It may have expired.",
  "no-match": "No live member matches the query's filters.",
  "no-master": "The master could not be reached.",
  "no-release": "There is no upgrade for this action to apply to.",
  "no-releases": "The node was started without `--releases`.",
  "no-ring": "The cluster does not use a key.",
  "no-rollout": "The function has no rollout.",
  "no-certificate": "The host has no certificate of its own.",
  "not-renewable": "ACME does not manage the host's certificate, or the CA has asked the cluster to wait.",
  "no-secret": "The secret is not set.",
  "no-token": "No access token has this name or ID.",
  "out-of-scope": "The access token's scope or limits do not allow the request.",
  "no-version": "The version does not exist, or there is none to roll back to.",
  "not-a-member": "The cluster has no member with that name.",
  "not-alive": "The handover target is not alive.",
  "not-a-node": "An agent received a request that only a node can serve.",
  "not-sent": "The event was not sent, because the gossip queue is full or the member is leaving.",
  "not-durable": "Too few nodes confirmed the write in time.",
  "not-eligible": "The handover target is a canary or a membership-only member.",
  "not-failed": "Only failed members can be forgotten.",
  "not-found": "The route or function does not exist.",
  "not-ready": "Some nodes are not ready for this operation or are too old to support it.",
  "not-saved": "The keyring could not be written to disk.",
  "release-decided": "The upgrade's current phase does not allow this action.",
  "release-running": "Another upgrade is in progress.",
  "rollout-decided": "The rollout's current phase does not allow this action.",
  "rollout-running": "The function already has a rollout in progress.",
  "secret-in-use": "A live, aliased or canary version uses the secret.",
  "token-exists": "An active access token already has this name.",
  "start-failed": "The version failed its startup check, so nothing was changed.",
  unavailable:
    "The job store, a peer or the function's code is unavailable, or the node could not confirm that the function exists.",
  "too-large": "The payload or tags exceed the size limit.",
  "unknown-key": "The key is not in the keyring."
}

export const callRows = (): Rows =>
  Object.keys(CallError.kinds).filter(CallError.isReason).map((reason) => {
    const { component, retryable, status } = CallError.kinds[reason]
    const ifIdempotent = JSON.parse(CallError.body(reason, "", { idempotent: true })).retryable === true
    const retry = retryable ? "Yes" : ifIdempotent ? "If idempotent" : "No"
    return [`\`${reason}\``, String(status), component, retry, callDescriptions[reason]]
  })

/** Admin errors that are converted from a service's error. */
const converted = (detail = ""): Rows =>
  [
    ...HandoverRefused.fields.reason.literals.map((reason) =>
      AdminError.ofHandover(new HandoverRefused({ reason, detail }))
    ),
    ...NotErased.fields.reason.literals.map((reason) => AdminError.ofNotErased(new NotErased({ reason, detail }))),
    ...RolloutRefused.fields.reason.literals.map((reason) =>
      AdminError.ofRollout(new RolloutRefused({ reason, detail }))
    ),
    ...UpgradeRefused.fields.reason.literals.map((reason) =>
      AdminError.ofUpgrade(new UpgradeRefused({ reason, detail }))
    ),
    ...KeyringError.fields.reason.literals.map((reason) => AdminError.ofKeyring(new KeyringError({ reason, id: "" }))),
    AdminError.unavailable("no-master", detail),
    AdminError.unavailable("unavailable", detail)
  ].map(({ component, reason, retryable, status }) => [reason, String(status), component, String(retryable)])

/** Admin errors that are constructed from constants. */
const declared = (): Rows =>
  parseDirectory("src/admin").flatMap((node) => {
    const fields = ["status", "component", "retryable"].flatMap((name) => property(node, name))
    return fields.length === 3 ? property(node, "reason").map((reason) => [reason, ...fields]) : []
  })

export const adminRows = (): Rows => {
  const errors = [...converted(), ...declared()]
  const missing = errors.find(([reason = ""]) => !(reason in adminDescriptions))
  if (missing !== undefined) throw new Error(`add a description for the admin error ${missing[0]}`)
  return Object.entries(adminDescriptions).map(([reason, description]) => {
    const matches = errors.filter((error) => error[0] === reason)
    if (matches.length === 0) throw new Error(`the admin error ${reason} no longer exists`)
    const column = (index: number) => [...new Set(matches.map((error) => error[index]))].join(", ")
    return [`\`${reason}\``, column(1), column(2), column(3) === "true" ? "Yes" : "No", description]
  })
}
