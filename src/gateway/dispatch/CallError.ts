/** Every error the platform itself answers a call with: its status, its JSON, and whether a second try can do harm. PURE.
 *
 * Boundary: which error a call gets is decided elsewhere; a function's own answers, whatever their status, never pass
 * here. The message of a failed handler is for the log: `body` takes only what may be shown. `docs/errors.md` says of each
 * reason when it comes and what to do.
 * Invariants: F1 (an accepted call that gets no answer of its function gets one of these). */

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

/** The part of the platform that gave up: the gateway, the routing below it, or the executor that ran the function. */
export type Component = "gateway" | "router" | "executor"

interface Kind {
  readonly status: number
  readonly component: Component
  /** The function was not run, and the condition passes: the same call may be sent again. */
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

/** What a reason means, unless there is something more exact to say. */
const sentences: Readonly<Partial<Record<Reason, string>>> = {
  "request-timeout": "the request did not arrive completely in time",
  "body-too-large": "the request body exceeds the limit",
  "expectation-failed": "the only supported expectation is 100-continue",
  concurrency: "every instance of the function is at its concurrency limit",
  "headers-too-large": "the request headers exceed the limit",
  "handler-error": "the function failed; the log of the node that ran it has the cause under this call id",
  "bad-reply": "the function's response cannot be sent",
  crashed: "the function's instance exited during the call",
  "out-of-memory": "the function exceeded its memory limit",
  "over-cpu": "the function exceeded its CPU limit",
  "host-crash": "the process that ran the function exited during the call",
  "start-failed": "the function does not start",
  "peer-lost": "the connection to the node that ran the call was lost",
  "no-capacity": "the node is at capacity",
  draining: "the node is shutting down",
  timeout: "the function did not answer within its time limit",
  loop: "the call was forwarded too often"
}

export const isReason = (text: string): text is Reason => Object.hasOwn(kinds, text)

export const status = (reason: Reason): number => kinds[reason].status

/** What the caller is told beside the reason. */
export interface Detail {
  /** May be shown to anyone. */
  readonly message?: string | undefined
  /** The nodes a looping call passed. */
  readonly path?: ReadonlyArray<string> | undefined
  /** The method may be repeated without harm, so any failure may be tried again. */
  readonly idempotent?: boolean | undefined
  /** The function may have been run, though the reason alone does not tell. */
  readonly begun?: boolean | undefined
}

const isRetryable = (reason: Reason, { begun = false, idempotent = false }: Detail): boolean => {
  const { retryable, status } = kinds[reason]
  return retryable ? !begun || idempotent : idempotent && (status === 502 || status === 504)
}

/** The JSON text of an error. */
export const body = (reason: Reason, callId: string, detail: Detail = {}): string =>
  JSON.stringify({
    component: kinds[reason].component,
    reason,
    callId,
    retryable: isRetryable(reason, detail),
    message: detail.message ?? sentences[reason],
    path: detail.path
  })

/** Seconds for `Retry-After`, for the errors that carry it. */
export const retryAfter = (reason: Reason, detail: Detail = {}): number | undefined => {
  const { status } = kinds[reason]
  return (status === 429 || status === 503) && isRetryable(reason, detail) ? 1 : undefined
}
