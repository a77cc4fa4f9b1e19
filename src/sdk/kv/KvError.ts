/** The error of a key-value operation. PURE. */

/** Why an operation failed. After `unavailable`, a write may have taken effect. Otherwise, nothing changed. */
export type Code =
  | "invalid"
  | "too-large"
  | "unbound"
  | "unauthorized"
  | "condition-failed"
  | "not-a-counter"
  | "full"
  | "overloaded"
  | "unavailable"

export const isRetryable = (code: Code): boolean => code === "unavailable" || code === "overloaded"

/** A key-value operation failed. The message never quotes a key or a value. */
export class KvError extends Error {
  override readonly name: string = "KvError"
  readonly code: Code
  /** Whether a later attempt may succeed. To retry a write safely, give it an `idempotencyKey`. */
  readonly retryable: boolean

  constructor(code: Code, message: string) {
    super(message)
    this.code = code
    this.retryable = isRetryable(code)
  }

  /** Also matches the errors of `env`, which come from the node's copy of this class. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return value instanceof Error && value.name === "KvError"
  }
}
