/** Records the active release and the node's identity in `served.json`, so that running the original command after a
 * reboot starts the upgraded node. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SemVer from "effect/SemVer"
import { existsSync } from "node:fs"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as DataDirectory from "../../../os/DataDirectory.ts"
import * as StoredDirectory from "../../stored/Directory.ts"
import * as Policy from "../sources/Policy.ts"

export const ActiveRelease = Schema.Struct({
  name: Schema.String,
  dataDir: Schema.String,
  /** The running version. `entry` is the path to its `shoal.js`. */
  version: Schema.String,
  entry: Schema.String,
  /** The ID of the launch that started this node. If the node restarts with the same `SHOAL_LAUNCH` variable, this ID
   * tells it that the launch is already complete. */
  launch: Schema.optionalKey(Schema.String),
  /** The release to start if this one keeps crashing. Removed when the upgrade is finalized. */
  fallback: Schema.optionalKey(Schema.Struct({ version: Schema.String, entry: Schema.String })),
  /** The version that kept crashing and caused this node to start the fallback release. */
  crashed: Schema.optionalKey(Schema.String)
})
export type ActiveRelease = typeof ActiveRelease.Type

export const isNewer = (release: Pick<ActiveRelease, "version">, than: Pick<ActiveRelease, "version">): boolean =>
  Option.getOrElse(
    Option.zipWith(Policy.versionOf(release.version), Policy.versionOf(than.version), SemVer.isGreaterThan),
    () => false
  )

type Program = Pick<ActiveRelease, "version" | "entry">

/** Returns the release that a restart runs. An operator may have installed a newer one since the last upgrade. */
export const newest = (installed: Program, active: Program | undefined): Program =>
  active !== undefined && isNewer(active, installed) ? active : installed

/** The installed release reads the file too, so its paths are absolute. `root` records the location of the data directory,
 * so that the paths can be adjusted if the directory is moved or copied. */
const Text = Schema.fromJsonString(Schema.Struct({ ...ActiveRelease.fields, root: Schema.optionalKey(Schema.String) }))
const decode = Schema.decodeUnknownOption(Text)

const fileOf = (home: string): string => Path.join(home, "served.json")

export const exists = (home: string): boolean => existsSync(fileOf(home))

/** Returns undefined if the node has never been replaced or the file is unreadable. */
export const read = async (home: string): Promise<ActiveRelease | undefined> => {
  const text = await Fs.readFile(fileOf(home), "utf8").catch(() => "")
  const stored = Option.getOrUndefined(decode(text))
  if (stored === undefined) return undefined
  const { fallback, root = Path.resolve(home), ...served } = stored
  const moved = (path: string): string =>
    path === root || path.startsWith(root + Path.sep) ? Path.resolve(home, Path.relative(root, path)) : path
  return StoredDirectory.closeUpgrade({
    ...served,
    dataDir: moved(served.dataDir),
    entry: moved(served.entry),
    ...(fallback === undefined ? {} : { fallback: { ...fallback, entry: moved(fallback.entry) } })
  })
}

export const write = async (home: string, served: ActiveRelease): Promise<void> => {
  await DataDirectory.make(home)
  await DataDirectory.put(fileOf(home), JSON.stringify({ ...served, root: Path.resolve(home) }, undefined, 2))
}
