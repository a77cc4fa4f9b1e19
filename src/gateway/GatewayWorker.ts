/** Spawns the gateway thread. Imports are kept minimal so that a node can spawn the thread before it loads anything
 * else. */
import { SHARE_ENV, Worker } from "node:worker_threads"
import * as PackageFile from "../os/PackageFile.ts"

const main = () => new URL("./GatewayMain.ts", import.meta.url)

/** A call's objects are short-lived, so V8's young generation can be small. This saves memory and shortens GC
 * pauses. */
const resourceLimits = { maxYoungGenerationSizeMb: 12 }

/** The environment is shared, so variables deleted on the main thread disappear in the worker too. */
export const start = (entry?: URL): Worker =>
  new Worker(entry ?? PackageFile.find("gateway/GatewayMain", main), {
    name: "gateway",
    env: SHARE_ENV,
    resourceLimits
  })
