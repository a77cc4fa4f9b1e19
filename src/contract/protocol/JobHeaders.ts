/** The headers that a function and its gateway exchange about the outcome of work. Callers neither see nor set them,
 * because the gateway removes `X-Shoal-*` headers in both directions. PURE. */

/** Marks a request as a job. It starts at 1. */
export const attempt = "x-shoal-attempt"

/** Says why a call failed. With it, even a 2xx response counts as an error, and a job records it as its reason. */
export const failure = "x-shoal-failure"

/** Deployed bundles set it to `dead`, which asks for what every job with an idempotency key does anyway. */
export const requeue = "x-shoal-requeue"

const maxReasonLength = 500

/** Makes text fit in that header, and safe to print. */
export const toReason = (text: string): string =>
  text.slice(0, maxReasonLength).replace(/\s+/g, " ").replace(/[^ -~]/g, "?").trim()
