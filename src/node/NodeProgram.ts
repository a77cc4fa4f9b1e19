/** Loads the node's modules for the CLI. The gateway thread and the first worker are started first, so that they
 * load in parallel with the node. */
import type { Worker } from "node:worker_threads"
import { GatewayThread } from "../gateway/GatewayThread.ts"
import * as V8Flags from "../os/V8Flags.ts"
import * as ActiveRelease from "../upgrade/drivers/ActiveRelease.ts"
import type { Run } from "./NodeProcess.ts"

export const load = async (dataDir: string, worker?: Worker): Promise<{ readonly run: Run }> => {
  const thread = new GatewayThread(worker)
  // Another release may replace this process, which would orphan any child processes.
  if (!ActiveRelease.exists(dataDir)) thread.prepare()
  const { run } = await V8Flags.load(() => import("./NodeProcess.ts"))
  return { run: run(thread) }
}
