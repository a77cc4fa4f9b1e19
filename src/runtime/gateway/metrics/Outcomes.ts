/** Says how each outcome of a call counts in each figure. PURE. */
import type * as CallSample from "../../../contract/protocol/CallSample.ts"
import type * as CallError from "../dispatch/CallError.ts"

export type Outcome = "ok" | "aborted" | "refused" | CallError.Reason

interface Rule {
  /** Whether it is an error in a function's lifetime totals, which decide rollouts and upgrades. */
  readonly isError: boolean
  /** How it counts in the function's health. Once a response has begun, everything but `error` counts as `ok`. */
  readonly health: "ok" | "abandoned" | "error" | "ignored"
}

const fault: Rule = { isError: true, health: "error" }
/** An invalid request says nothing about the function, but a canary may be rejecting requests that used to work. */
const invalid: Rule = { isError: true, health: "ignored" }

const rules: Readonly<Record<Outcome, Rule>> = {
  ok: { isError: false, health: "ok" },
  aborted: { isError: false, health: "abandoned" },
  "request-timeout": { isError: false, health: "ignored" },
  "refused": invalid,
  "bad-request": invalid,
  "forbidden": invalid,
  "not-found": invalid,
  "method-not-allowed": invalid,
  "body-too-large": invalid,
  "expectation-failed": invalid,
  "headers-too-large": invalid,
  "concurrency": fault,
  "handler-error": fault,
  "not-implemented": fault,
  "bad-reply": fault,
  "crashed": fault,
  "out-of-memory": fault,
  "over-cpu": fault,
  "host-crash": fault,
  "start-failed": fault,
  "peer-lost": fault,
  "no-capacity": fault,
  "draining": fault,
  "unavailable": fault,
  "timeout": fault,
  "loop": fault
}

/** `status` is that of the function's response, or 0 if there was none. A 5xx status is an error in every figure. */
export const isError = (outcome: Outcome, status: number): boolean => status >= 500 || rules[outcome].isError

/** Returns undefined if the call does not count in the function's health. */
export const resultOf = (outcome: Outcome, status: number): CallSample.Result | undefined => {
  const { health } = rules[outcome]
  if (status >= 500) return String(status)
  if (health === "error") return outcome
  return status > 0 ? "ok" : health === "ignored" ? undefined : health
}
