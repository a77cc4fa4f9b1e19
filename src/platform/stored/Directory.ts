/** Reads what earlier releases left in a node's data directory. */
import { existsSync } from "node:fs"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as Floor from "../../library/cluster/state/Floor.ts"

/** The contents of the `version` file. They all have the same files: releases from 0.5.0 to 0.11.0 wrote 2 while the
 * cluster had a volume, and otherwise 1 or nothing. */
export const formats: ReadonlyArray<string> = ["", "1", "2"]

/** Whether a node of any release has run in a directory. After an upgrade, its state may be in the second slot. */
export const hasState = (root: string): boolean =>
  ["membership", "cluster", "records", "served.json"].some((name) => existsSync(Path.join(root, name)))

interface Served {
  readonly version: string
  readonly fallback?: { readonly version: string }
  readonly crashed?: string
}

/** Closes the upgrade that `served.json` was part of, if a release that cannot run any more took part in it. */
export const closeUpgrade = <A extends Served>(served: A): Omit<A, "fallback" | "crashed"> | A => {
  const { crashed: _, fallback, ...closed } = served
  return Floor.isTooOld((fallback ?? served).version) ? closed : served
}

/** The second slot of a node that 0.2.0 upgraded, which later releases keep in `DIR/next`. It may be the active slot,
 * and stays in use until the next upgrade. */
export const formerSlot = (root: string): string => `${root}.b`

/** Lists the launch files in `formerSlot`. They tell the node's own slot from an unrelated directory with that name. */
export const launchesInFormerSlot = async (root: string): Promise<ReadonlyArray<string>> => {
  const launches = Path.join(formerSlot(root), ".launches")
  const ids = await Fs.readdir(launches).catch((): ReadonlyArray<string> => [])
  return ids.map((id) => Path.join(launches, id, "launch"))
}

/** Whether a saved warm function was dormant. 0.7.0 did not record that, but kept no others past their idle timeout. */
export const wasDormant = (
  saved: { readonly isExpired: boolean; readonly history: { readonly isDormant?: boolean } }
): boolean => saved.history.isDormant ?? saved.isExpired
