/** Decides whether a client may repeat an admin request whose outcome is unknown. */
import { AdminError } from "./AdminError.ts"

/** The errors after which a write may or may not have been applied. */
const uncertain: ReadonlySet<string> = new Set(["not-durable", "no-master", "draining"])

/** Clears `retryable` if the request may have taken effect and repeating it could apply it twice. */
export const advise = (error: AdminError, isIdempotent: boolean): AdminError => {
  const { component, detail, reason, retryable, status } = error
  if (isIdempotent || !retryable || !uncertain.has(reason)) return error
  const advice = "check whether the change took effect before you repeat it"
  return new AdminError({ component, reason, status, retryable: false, detail: `${detail}; ${advice}` })
}
