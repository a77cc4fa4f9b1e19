/** Finds the files of a deploy that its app will not see, because a volume has its own content at their paths. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type * as Manifest from "../../contract/Manifest.ts"
import { abridge } from "../../os/text/Phrase.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Snapshots from "./Snapshots.ts"
import type { Disk } from "./Volumes.ts"

const maxNamed = 10

/** Maps each deployed file under `paths` to a fingerprint of its content. */
const fingerprint = Effect.fnUntraced(function*(disk: Disk, entry: string, paths: ReadonlyArray<string>) {
  const prints = new Map<string, string>()
  let path = ""
  yield* Stream.runForEach(
    yield* disk.readProject(entry, paths),
    Effect.fnUntraced(function*(item) {
      if (item instanceof Uint8Array) prints.set(path, `${prints.get(path)} ${yield* Snapshots.digestOf(item)}`)
      else if (item.kind !== "directory") prints.set(path = item.path, item.target ?? "")
    })
  )
  return prints
})

/** Returns a warning that names the files that are new or have changed since the live version. `kept` lists the paths
 * that the volume already has, and `entry` is the new version's entry file. */
export const find = Effect.fnUntraced(function*(
  disk: Disk,
  { bundle, name, options }: Manifest.Manifest,
  { entry, kept }: { readonly entry: string; readonly kept: ReadonlyArray<string> }
) {
  const catalog = yield* Catalog
  const paths = kept.filter((path) => options?.volumes?.includes(path))
  const live = yield* Effect.orElseSucceed(catalog.resolve(name, undefined), () => undefined)
  if (paths.length === 0 || live?.bundle === bundle) return []
  // If the live version's files are unknown, all of the new ones are named.
  const before = live && (yield* Effect.orElseSucceed(
    Effect.flatMap(catalog.bundlePath(live.bundle), (path) => fingerprint(disk, path, paths)),
    () => undefined
  ))
  const hidden = [...yield* fingerprint(disk, entry, paths)].filter(([path, print]) => before?.get(path) !== print)
  if (hidden.length === 0) return []
  const named = abridge(hidden.map(([path]) => path), maxNamed)
  return [
    `the volume hides ${named}: deploys ` +
    "never change a volume, so the app will not see the deployed content. Keep code and migrations outside the " +
    "volume's paths"
  ]
})
