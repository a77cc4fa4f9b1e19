/** Loads the node's modules for the CLI. The gateway thread and the first worker are started first, so that they
 * load in parallel with the node. */
import type { Worker } from "node:worker_threads"
import * as V8Flags from "../os/v8/V8Flags.ts"
import * as ActiveRelease from "../platform/upgrade/drivers/ActiveRelease.ts"
import * as KnownSupport from "../runtime/executor/sandbox/KnownSupport.ts"
import { GatewayThread } from "../runtime/gateway/GatewayThread.ts"
import type { Run } from "./NodeProcess.ts"

export const load = async (dataDir: string, worker?: Worker): Promise<{ readonly run: Run }> => {
  const thread = new GatewayThread(worker)
  // After an upgrade, this process may re-execute as another release, which would orphan a worker started now. A node
  // with isolation would not use it.
  if (!ActiveRelease.exists(dataDir) && KnownSupport.inherited === undefined) thread.prepare()
  const { run } = await V8Flags.load(() => import("./NodeProcess.ts"))
  return { run: run(thread) }
}

/** Fills the compile cache with the modules that a restart loads, while the previous release is still serving. */
export const precompile = async (worker: Worker): Promise<void> => {
  await new GatewayThread(worker).precompile()
  await V8Flags.load(() => import("./NodeProcess.ts"))
  await Promise.all([
    import("./upgrade/NodeUpgrades.ts"),
    import("./gateway/NodeIsolation.ts"),
    import("./volumes/NodeVolumes.ts")
  ])
}
