/** Runs commands on this node's copy of the key-value store, in the order of the calls. */
import * as Context from "effect/Context"
import type { Port } from "../../os/Channel.ts"
import type { Command, Reply } from "./database/CommandRunner.ts"

export class KvDisk extends Context.Service<KvDisk, {
  /** Whether a data directory, by default this node's, has a copy. */
  readonly hasCopy: (dataDir?: string) => boolean
  /** Serves the gateway's leased reads on a port. */
  readonly connect: (port: Port) => void
  /** Calls `done` exactly once. A command cannot be canceled. */
  readonly post: (command: Command, done: (reply: Reply) => void) => void
}>()("shoal/kv/KvDisk") {}
