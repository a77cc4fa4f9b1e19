/** Starts the gateway's thread. This imports next to nothing, so that a node can do it before all else. */
import { SHARE_ENV, Worker } from "node:worker_threads"
import * as PackageFile from "../os/PackageFile.ts"

const main = () => new URL("./GatewayMain.ts", import.meta.url)

/** The environment stays the agent's: what is deleted there is gone in the thread. `entry`: another one that serves a `GatewayRoom`. */
export const start = (entry?: URL): Worker =>
  new Worker(entry ?? PackageFile.find("gateway/GatewayMain", main), { name: "gateway", env: SHARE_ENV })
