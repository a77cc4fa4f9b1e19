/** Builds the error reference. Every reason that a call can fail with needs a description here. */
import { reasons } from "../../platform/api/ErrorReasons.ts"
import * as CallError from "../../runtime/gateway/dispatch/CallError.ts"

type Rows = ReadonlyArray<ReadonlyArray<string>>

const callDescriptions: Readonly<Record<CallError.Reason, string>> = {
  "bad-request": "The request is malformed, incomplete or has no valid `Host` header.",
  forbidden: "The admin request needs a valid token.",
  "not-found": "The function, alias, version or path does not exist.",
  "method-not-allowed": "TRACE and CONNECT are not supported.",
  "request-timeout": "The client stalled, or sent the request too slowly.",
  "body-too-large": "The request body exceeds the limit, which you can raise with `--body`.",
  "expectation-failed": "The `Expect` header has a value other than `100-continue`.",
  concurrency: "The function is overloaded. Add a node, or raise `--concurrency` or `--instances`.",
  "headers-too-large": "The request headers exceed the size or count limit.",
  "handler-error": "The handler threw an error or did not return a response.",
  "not-implemented": "The request uses a transfer encoding other than `chunked`.",
  "bad-reply": "The function returned an invalid status or header.",
  crashed: "The instance exited during the call.",
  "out-of-memory": "The instance exceeded its `--memory` limit, or its node ran out of memory.",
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

export const callRows = (): Rows =>
  Object.keys(CallError.kinds).filter(CallError.isReason).map((reason) => {
    const { component, retryable, status } = CallError.kinds[reason]
    const ifIdempotent = JSON.parse(CallError.body(reason, "", { idempotent: true })).retryable === true
    const retry = retryable ? "Yes" : ifIdempotent ? "If idempotent" : "No"
    return [`\`${reason}\``, String(status), component, retry, callDescriptions[reason]]
  })

export const adminRows = (): Rows =>
  Object.entries(reasons).map((
    [reason, [status, components, retryable, description]]
  ) => [`\`${reason}\``, String(status), components.join(", "), retryable ? "Yes" : "No", description])
