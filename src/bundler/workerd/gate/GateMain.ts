/** Shoal's own Worker, which runs inside workerd beside the user's. Only the default export is reachable from the
 * network. */
import * as Blobs from "./Blobs.ts"
import * as Gate from "./Gate.ts"
import * as Invocations from "./Invocations.ts"
import * as KvAdapter from "./KvAdapter.ts"
import * as Queries from "./Queries.ts"

export default { fetch: Gate.fetch }
export const invocations = { tailStream: Invocations.track }
export const kv = { fetch: KvAdapter.fetch }
export const blobs = { fetch: Blobs.fetch }
export const queries = { fetch: Queries.fetch }
