/** Runs every 30 seconds, once in the whole cluster. The schedule is in `function.json`.
 *
 * shoal schedules
 * curl http://127.0.0.1:8080/function/heartbeat
 * {"lastRun":"2026-01-31T12:00:30.000Z"} */
let lastRun: string | null = null

export default {
  scheduled({ scheduledTime }: { readonly scheduledTime: number }): void {
    lastRun = new Date(scheduledTime).toISOString()
    console.log(`heartbeat for ${lastRun}`)
  },

  /** Reports the last run on this instance. */
  fetch: (): Response => Response.json({ lastRun })
}
