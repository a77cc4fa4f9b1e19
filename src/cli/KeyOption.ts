/** The keys of a cluster as they are given on the command line: as text, in a variable, or in a file.
 *
 * Boundary: `KeySettings` reads and judges. The arguments of a process are
 * visible to every user of the machine, which is why there are a variable and a file. */
import * as Effect from "effect/Effect"
import * as KeySettings from "../config/KeySettings.ts"
import type * as ClusterKey from "../membership/ClusterKey.ts"
import type { FlagText } from "./Cli.ts"
import { type CommandError, fromSettings, type UsageError } from "./Failure.ts"

export const key: FlagText = {
  flag: "key",
  metavar: "BASE64",
  description: "Cluster key; visible in process lists, so prefer --key-file or the environment variable",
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

/** All keys given, the one to use first. */
export const read = (
  ...given: Parameters<typeof KeySettings.read>
): Effect.Effect<ReadonlyArray<ClusterKey.Secret>, UsageError | CommandError> =>
  Effect.mapError(KeySettings.read(...given), fromSettings)

/** `from`: the flag or variable that names the file. */
export const readText = (path: string, from: string): Effect.Effect<string, UsageError | CommandError> =>
  Effect.mapError(KeySettings.readText(path, from), fromSettings)

export { inspect } from "../config/KeySettings.ts"
