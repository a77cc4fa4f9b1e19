/** The --key and --key-file flags. Process arguments are visible to all local users, so a file or environment
 * variable is safer. */
import * as Effect from "effect/Effect"
import type * as ClusterKey from "../../library/membership/ClusterKey.ts"
import * as KeySettings from "../../library/settings/KeySettings.ts"
import { type CommandError, fromSettings, type UsageError } from "../Failure.ts"
import type { FlagText } from "../parser/Cli.ts"

export const key: FlagText = {
  flag: "key",
  metavar: "BASE64",
  description: "Cluster key; prefer --key-file or SHOAL_KEY, because flags are visible in process lists",
  env: "SHOAL_KEY"
}

export const keyFile: FlagText = {
  flag: "key-file",
  metavar: "FILE",
  description: "File with one cluster key per line; the first is the primary key",
  env: "SHOAL_KEY_FILE"
}

export interface Flags {
  readonly key: string | undefined
  readonly keyFile: string | undefined
}

/** Returns all configured keys, primary first. */
export const read = (
  ...given: Parameters<typeof KeySettings.read>
): Effect.Effect<ReadonlyArray<ClusterKey.Secret>, UsageError | CommandError> =>
  Effect.mapError(KeySettings.read(...given), fromSettings)

/** Reads a key file. `from` is the flag or variable to mention in errors. */
export const readText = (path: string, from: string): Effect.Effect<string, UsageError | CommandError> =>
  Effect.mapError(KeySettings.readText(path, from), fromSettings)

export { inspect } from "../../library/settings/KeySettings.ts"
