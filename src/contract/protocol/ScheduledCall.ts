/** The headers that mark a call as a scheduled run. Callers cannot forge them, because the gateway removes
 * `X-Shoal-*` headers from incoming requests. PURE. */

/** The schedule's cron expression. */
export const cronHeader = "x-shoal-schedule"

/** When the run was due, in ISO 8601 format. */
export const timeHeader = "x-shoal-scheduled-time"
