/** Spawns the gateway thread. Imports are kept minimal so that a node can spawn the thread before it loads anything
 * else. */
import { SHARE_ENV, Worker } from "node:worker_threads"
import * as PackageFile from "../../os/PackageFile.ts"

const main = () => new URL("./GatewayMain.ts", import.meta.url)

/** Limits V8's young generation to save memory under load. A lower limit reduces throughput, because more objects of
 * in-flight calls have to be copied. */
const resourceLimits = { maxYoungGenerationSizeMb: 48 }

/** The environment is shared, so variables deleted on the main thread disappear in the worker too. */
export const start = (entry?: URL): Worker =>
  new Worker(entry ?? PackageFile.find("runtime/gateway/GatewayMain", main), {
    name: "gateway",
    env: SHARE_ENV,
    resourceLimits
  })
