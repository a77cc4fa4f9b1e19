/** Loads the node's modules for the CLI. The gateway thread and the first worker are started first, so that they
 * load in parallel with the node. */
import type { Worker } from "node:worker_threads"
import * as V8Flags from "../os/V8Flags.ts"
import * as ActiveRelease from "../platform/upgrade/drivers/ActiveRelease.ts"
import { GatewayThread } from "../runtime/gateway/GatewayThread.ts"
import type { Run } from "./NodeProcess.ts"

export const load = async (dataDir: string, worker?: Worker): Promise<{ readonly run: Run }> => {
  const thread = new GatewayThread(worker)
  // After an upgrade, this process may re-execute as another release, which would orphan a worker started now.
  if (!ActiveRelease.exists(dataDir)) thread.prepare()
  const { run } = await V8Flags.load(() => import("./NodeProcess.ts"))
  return { run: run(thread) }
}
