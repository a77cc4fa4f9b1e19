/** Runs commands on this node's copy of the key-value store, in the order of the calls. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type { Command, Reply } from "./database/Executor.ts"

export class KvDisk extends Context.Service<KvDisk, {
  /** Whether a data directory, by default this node's, has a copy. */
  readonly hasCopy: (dataDir?: string) => boolean
  /** The command runs even if the caller is interrupted. */
  readonly run: (command: Command) => Effect.Effect<Reply>
}>()("shoal/kv/KvDisk") {}
