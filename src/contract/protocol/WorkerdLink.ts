/** The names that a node shares with a Worker that was compiled for workerd. Deployed versions contain them, so they
 * must never change. PURE. */

/** The volume's path, which holds every store. */
export const dataPath = "workerd"

/** The directory of the R2 buckets in the volume, with their indexes. */
export const bucketsPath = `${dataPath}/r2`

export const planFile = "plan.json"

/** The directory of the deployed assets. */
export const siteDirectory = "site"

/** Starts the notices with which the launcher names the migrations that it has run or recorded. */
export const migrationNotice = "migrations of "

/** The first and the last line of the output of `shoal d1 export`. */
export const startOfExport = "-- shoal d1 export"
export const endOfExport = "-- end of export"

/** Precedes the name of each of the function's variables, so that none of them affects workerd itself. */
export const variablePrefix = "WORKER_"

/** Names the socket that flushes a file of the volume to disk. */
export const syncVariable = "SHOAL_SYNC_SOCKET"

/** The gateway removes `X-Shoal-*` headers from requests, so clients cannot forge these. */
export const clientHeader = "x-shoal-client"
export const originHeader = "x-shoal-origin"
export const healthHeader = "x-shoal-health"

export const healthPath = "/cdn-cgi/ready"

/** Precedes the percent-encoded expression of a cron trigger. */
export const cronPrefix = "/.schedule/cron/"

/** The script that starts the Worker, and runs the `shoal d1` commands. */
export const script = "workerd.sh"

/** Follows the SQL that `shoal d1` sends to the launcher. */
export const endOfSql = "\n-- end of shoal d1\n"

/** Responds once the last call's `waitUntil` work has had the milliseconds in `healthHeader`. */
export const gracePath = "/cdn-cgi/grace"
