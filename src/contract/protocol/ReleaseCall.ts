/** The call that runs a handler's `release` export. PURE. */

/** Marks the call, and confirms in its response that the export ran. Callers cannot forge it, because the gateway removes
 * `X-Shoal-*` headers from incoming requests. */
export const header = "x-shoal-release-step"
