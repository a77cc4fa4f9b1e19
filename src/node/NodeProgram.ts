/** The node as the command line loads it: its gateway and the first worker for functions begin before, so that all load side by side. */
import type { Worker } from "node:worker_threads"
import { GatewayThread } from "../gateway/GatewayThread.ts"
import * as V8Flags from "../os/V8Flags.ts"
import * as ActiveRelease from "../upgrade/drivers/ActiveRelease.ts"
import type { Run } from "./NodeProcess.ts"

export const load = async (dataDir: string, worker?: Worker): Promise<{ readonly run: Run }> => {
  const thread = new GatewayThread(worker)
  // Another program may take over this process, and would not know of the processes that it has.
  if (!ActiveRelease.exists(dataDir)) thread.prepare()
  const { run } = await V8Flags.load(() => import("./NodeProcess.ts"))
  return { run: run(thread) }
}
