/** The entry point that runs a node inside the `HostMain` application. */
import * as Path from "node:path"
import type { StartOptions } from "../e2e/LocalCluster.ts"
import { bundled } from "../tools/Command.ts"

export const hostBundled = async (): Promise<StartOptions> => ({
  entry: await bundled(Path.join(import.meta.dirname, "HostMain.ts"))
})
