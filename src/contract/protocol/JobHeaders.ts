/** The headers that a function and its gateway exchange about the outcome of work. Callers neither see nor set them,
 * because the gateway removes `X-Shoal-*` headers in both directions. PURE. */

/** Marks a request as a job. It starts at 1. */
export const attempt = "x-shoal-attempt"

/** Says why a call failed. With it, even a 2xx response counts as an error, and a job records it as its reason. */
export const failure = "x-shoal-failure"

/** Carries the exception behind a job's failed response. It may quote secrets, so only the node that runs the call reads
 * it, and masks them. */
export const exception = "x-shoal-exception"

/** Deployed bundles set it to `dead`, which asks for what every job with an idempotency key does anyway. */
export const requeue = "x-shoal-requeue"

const maxReasonLength = 500

/** Makes text fit in that header, and safe to print. */
export const toReason = (text: string): string =>
  text.slice(0, maxReasonLength).replace(/\s+/g, " ").replace(/[^ -~]/g, "?").trim()

/** Long enough for `Mask` to expect a secret that was cut short. */
const maxExceptionLength = 500

const describe = (thrown: unknown): string => {
  try {
    return thrown instanceof Error
      ? Error.prototype.toString.call(thrown)
      : `thrown: ${JSON.stringify(thrown) ?? String(thrown)}`
  } catch {
    return "the thrown value could not be converted to a string"
  }
}

/** Unlike `toReason`, this keeps every character, because a secret that has been altered would escape its mask. */
export const encodeException = (thrown: unknown): string =>
  encodeURIComponent(describe(thrown).slice(0, maxExceptionLength).replace(/\p{Cs}/gu, ""))

/** Accepts any text, since a function can set the header itself. */
export const decodeException = (value: string): string => new URLSearchParams(`=${value}`).get("") ?? ""
