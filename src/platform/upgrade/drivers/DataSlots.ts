/** Manages a machine's two data directories, or slots: `DIR` and `DIR/next`. A replacement node uses whichever slot the
 * old node is not using.
 *
 * A process must hold a slot's lock to modify the slot, so a node that is still draining never loses its files. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import { existsSync, realpathSync } from "node:fs"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as NodeKeyring from "../../../library/cluster/keys/NodeKeyring.ts"
import * as DataDirectory from "../../../os/DataDirectory.ts"
import * as Directory from "../../../os/Directory.ts"
import * as DirectoryLock from "../../../os/DirectoryLock.ts"
import * as StoredDirectory from "../../stored/Directory.ts"
import type { InfrastructureError } from "../Infrastructure.ts"
import { attempt, refuse } from "./DriverError.ts"
import * as LaunchInfo from "./LaunchInfo.ts"

/** Returns whichever of the two slots under `root` is not `current`. */
export const other = (root: string, current: string): string =>
  Path.resolve(current) === root ? Path.join(root, "next") : root

/** Returns `DIR`, given the path of either slot. A node in a container needs this because it is given only the path of
 * its own slot. */
export const rootOf = (slot: string): string => Path.resolve(slot, Path.basename(slot) === "next" ? ".." : ".")

const copyKeyring = async (from: string, to: string): Promise<void> => {
  const ring = await Fs.readFile(Path.join(from, NodeKeyring.path)).catch(() => undefined)
  if (ring === undefined) return
  const file = Path.join(to, NodeKeyring.path)
  await DataDirectory.make(Path.dirname(file))
  await DataDirectory.put(file, ring)
}

/** Waits up to four minutes for the node that last used the slot `to` to exit, then copies the keyring into that
 * slot. The new node needs the keyring because the keys may have been rotated since startup. */
export const prepare = (
  { from, to }: { readonly from: string; readonly to: string }
): Effect.Effect<void, InfrastructureError> =>
  Effect.scoped(Effect.gen(function*() {
    yield* attempt(() => DataDirectory.make(to), to)
    yield* DirectoryLock.acquire(to).pipe(
      Effect.retry({ while: ({ pid }) => pid !== undefined, schedule: Schedule.spaced("250 millis"), times: 960 }),
      Effect.mapError(({ message }) => refuse(message))
    )
    yield* attempt(() => copyKeyring(from, to), to)
  }))

const ownsFormerSlot = async (root: string): Promise<boolean> =>
  (await StoredDirectory.launchesInFormerSlot(root)).some((file) => LaunchInfo.read(file)?.home?.dataDir === root)

/** Locks and returns the existing slots other than `current`. */
export const lockIdle = Effect.fnUntraced(function*(
  root: string,
  current: string
): Effect.fn.Return<ReadonlyArray<string>, DirectoryLock.FolderLocked, Scope.Scope> {
  const former = (yield* Effect.promise(() => ownsFormerSlot(root))) ? [StoredDirectory.formerSlot(root)] : []
  // Compare real paths, because either path may contain a symbolic link.
  const idle = [root, other(root, root), ...former].filter((slot) =>
    existsSync(slot) && realpathSync(slot) !== realpathSync(current)
  )
  for (const slot of idle) yield* DirectoryLock.acquire(slot)
  return idle
})

/** The paths that hold a node's state. They are listed individually because `DIR` also contains cached releases and
 * possibly the operator's own files. */
export const state: ReadonlyArray<string> = [
  "aside",
  "bundles",
  "cluster",
  "compile-cache",
  "files",
  "folders",
  "folders.old",
  "last-address",
  "left-behind",
  "logs/recent",
  "membership",
  "prepared",
  "reached-listeners",
  "records",
  "running",
  "values",
  "values-prepared",
  "warm-set"
]

/** Erases the node state in a locked slot. */
export const clear = async (root: string, slot: string): Promise<void> => {
  const paths = slot === StoredDirectory.formerSlot(root) ? [slot] : state.map((name) => Path.join(slot, name))
  for (const path of paths) await Directory.remove(path)
}
