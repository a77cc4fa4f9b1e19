/** Defines the platform's error responses: their status codes, JSON bodies and whether a retry is safe. Clients see
 * these messages, so they never include a handler's exception. PURE.
 *
 * Invariants: F1 (every accepted call gets either the function's response or one of these errors). */

export type Reason =
  | "bad-request"
  | "forbidden"
  | "not-found"
  | "method-not-allowed"
  | "request-timeout"
  | "body-too-large"
  | "expectation-failed"
  | "concurrency"
  | "headers-too-large"
  | "handler-error"
  | "not-implemented"
  | "bad-reply"
  | "crashed"
  | "out-of-memory"
  | "over-cpu"
  | "host-crash"
  | "start-failed"
  | "peer-lost"
  | "no-capacity"
  | "draining"
  | "unavailable"
  | "timeout"
  | "loop"

/** The component that reported the error. */
export type Component = "gateway" | "router" | "executor"

interface Kind {
  readonly status: number
  readonly component: Component
  /** True if the failure is temporary and the function did not run. */
  readonly retryable: boolean
}

const kind = (status: number, component: Component, retryable: boolean): Kind => ({ status, component, retryable })

export const kinds: Readonly<Record<Reason, Kind>> = {
  "bad-request": kind(400, "gateway", false),
  forbidden: kind(403, "gateway", false),
  "not-found": kind(404, "router", false),
  "method-not-allowed": kind(405, "gateway", false),
  "request-timeout": kind(408, "gateway", true),
  "body-too-large": kind(413, "gateway", false),
  "expectation-failed": kind(417, "gateway", false),
  concurrency: kind(429, "router", true),
  "headers-too-large": kind(431, "gateway", false),
  "handler-error": kind(500, "executor", false),
  "not-implemented": kind(501, "gateway", false),
  "bad-reply": kind(502, "executor", false),
  crashed: kind(502, "executor", false),
  "out-of-memory": kind(502, "executor", false),
  "over-cpu": kind(502, "executor", false),
  "host-crash": kind(502, "executor", false),
  "start-failed": kind(502, "executor", false),
  "peer-lost": kind(502, "router", false),
  "no-capacity": kind(503, "router", true),
  draining: kind(503, "gateway", true),
  unavailable: kind(503, "router", true),
  timeout: kind(504, "gateway", false),
  loop: kind(508, "router", false)
}

/** Default messages, used when the caller supplies none. */
const defaultMessages: Readonly<Partial<Record<Reason, string>>> = {
  "request-timeout": "timed out reading the request",
  "body-too-large": "the request body is too large",
  "expectation-failed": "unsupported Expect header; only 100-continue is supported",
  concurrency: "the function is overloaded: all of its instances are busy and its queue is full",
  "headers-too-large": "the request headers are too large",
  "handler-error": "the function failed; search the logs for this call ID to find the cause",
  "bad-reply": "the function returned an invalid response",
  crashed: "the function's instance exited during the call",
  "out-of-memory": "the function ran out of memory",
  "over-cpu": "the function exceeded its CPU limit",
  "host-crash": "the function process exited during the call",
  "start-failed": "the function failed to start",
  "peer-lost": "lost the connection to the node that was running the call",
  "no-capacity": "the node is at capacity",
  draining: "the node is shutting down",
  timeout: "the function timed out",
  loop: "the call was forwarded too many times"
}

export const isReason = (text: string): text is Reason => Object.hasOwn(kinds, text)

export const status = (reason: Reason): number => kinds[reason].status

export interface Detail {
  /** Must be safe to show to any client. */
  readonly message?: string | undefined
  /** The nodes that the call passed through, for `loop` errors. */
  readonly path?: ReadonlyArray<string> | undefined
  /** Narrows the reason, for clients that must tell it from others. */
  readonly cause?: "admin-domain" | undefined
  /** True if the request method is safe to repeat. */
  readonly idempotent?: boolean | undefined
  /** True if the function may have run. Set this for error reasons that normally imply that it did not run. */
  readonly begun?: boolean | undefined
}

const isRetryable = (reason: Reason, { begun = false, idempotent = false }: Detail): boolean => {
  const { retryable, status } = kinds[reason]
  return retryable ? !begun || idempotent : idempotent && (status === 502 || status === 504)
}

export const describe = (reason: Reason, { message }: Detail): string | undefined => message ?? defaultMessages[reason]

/** Builds the JSON body of an error response. */
export const body = (reason: Reason, callId: string, detail: Detail = {}): string =>
  JSON.stringify({
    component: kinds[reason].component,
    reason,
    callId,
    retryable: isRetryable(reason, detail),
    message: describe(reason, detail),
    path: detail.path,
    cause: detail.cause
  })

/** Returns the `Retry-After` value in seconds, if the error has one. */
export const retryAfter = (reason: Reason, detail: Detail = {}): number | undefined => {
  const { status } = kinds[reason]
  return (status === 429 || status === 503) && isRetryable(reason, detail) ? 1 : undefined
}
