/** The node's bindings, for a process or thread that has no `env`, such as a command. `shoal/kv` loads this file by the
 * path in `SHOAL_KV_CLIENT`. Apps bundle that caller, so later releases must keep this file's name and export. */
import { Client } from "../../sdk/kv/Client.ts"
import type { Credentials } from "../../sdk/kv/Connection.ts"
import type { Transactional } from "../../sdk/kv/Namespace.ts"
import * as NodeBinding from "../../sdk/kv/NodeBinding.ts"
import { WatchClient } from "../../sdk/kv/WatchClient.ts"

export const open = (binding: string, credentials: Credentials): Transactional =>
  NodeBinding.make(binding, {
    run: new Client(credentials).run,
    awaitChange: new WatchClient(credentials).sourceOf(binding)
  })
