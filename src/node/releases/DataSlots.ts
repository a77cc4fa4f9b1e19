/** The two data directories that a node and its replacement on the same machine use in turn: `DIR` and `DIR/next`.
 *
 * A slot is only changed while holding its lock, so a node that is still draining never loses its files. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import type { InfrastructureError } from "../../deploy/platform/Infrastructure.ts"
import * as DataFolder from "../DataFolder.ts"
import * as FolderLock from "../FolderLock.ts"
import * as NodeKeyring from "../NodeKeyring.ts"
import { attempt, refuse } from "./infrastructure/Attempt.ts"

/** Returns the slot of the data directory `root` that is not `current`. */
export const other = (root: string, current: string): string =>
  Path.resolve(current) === root ? Path.join(root, "next") : root

const copyKeyring = async (from: string, to: string): Promise<void> => {
  const ring = await Fs.readFile(Path.join(from, NodeKeyring.path)).catch(() => undefined)
  if (ring === undefined) return
  const file = Path.join(to, NodeKeyring.path)
  await DataFolder.make(Path.dirname(file))
  await DataFolder.put(file, ring)
}

/** Waits up to four minutes for the previous user of the slot `to` to exit, then copies the keyring there, because the keys given at
 * startup may have been rotated since. */
export const prepare = (
  { from, to }: { readonly from: string; readonly to: string }
): Effect.Effect<void, InfrastructureError> =>
  Effect.scoped(Effect.gen(function*() {
    yield* attempt(() => DataFolder.make(to), to)
    yield* FolderLock.acquire(to).pipe(
      Effect.retry({ while: ({ pid }) => pid !== undefined, schedule: Schedule.spaced("250 millis"), times: 960 }),
      Effect.mapError(({ message }) => refuse(message))
    )
    yield* attempt(() => copyKeyring(from, to), to)
  }))
