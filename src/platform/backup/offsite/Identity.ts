/** Tells whether a destination is still the one that was enabled, and still has its backups.
 *
 * The mount point of a share exists whether or not the share is mounted, so a directory is identified by the root of its
 * file system. Missing backups are only a warning, because disks can be rotated, and a script can move backups away. */
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import type { Known } from "../OffsiteRecord.ts"
import { backupsIn, type Destination, OffsiteError } from "./Destination.ts"

export interface Place {
  readonly url: string
  readonly clusterId: string
  /** The last backup that the cluster stored there. */
  readonly expected: string | undefined
}

export const isDirectory = ({ url }: Pick<Place, "url">): boolean => url.startsWith("/")

/** A bind mount of an unmounted share, as in a container, shows a directory of the disk below: `/mnt/share/backups` of
 * that disk, instead of `/backups` of the share. */
const isBelowShare = (known: string | undefined, found: string | undefined): boolean =>
  known !== undefined && found !== undefined && found !== known && (known === "/" || found.endsWith(known))

/** Returns a directory's mount. Fails if the `known` one now belongs to the file system above it. */
export const checkMount = Effect.fnUntraced(function*(destination: Destination, known: Known | undefined) {
  const mount = yield* destination.mount ?? Effect.undefined
  if (mount === undefined || known?.mountPoint === undefined) return mount
  const isUnmounted = known.mountPoint === mount.mountPoint
    ? isBelowShare(known.mountRoot, mount.mountRoot) && backupsIn(yield* destination.list).length === 0
    : known.mountPoint.startsWith(Path.join(mount.mountPoint, "/"))
  if (!isUnmounted) return mount
  const place = known.mountPoint === mount.mountPoint
    ? `the source of the bind mount ${mount.mountPoint}`
    : known.mountPoint
  const remedy = "mount it, or run `shoal offsite disable` and enable the directory again to use this disk instead"
  return yield* new OffsiteError({ message: `nothing is mounted at ${place} any more; ${remedy}` })
})

/** Returns a warning if the `names` in a destination lack the last backup. */
export const checkBackups = (names: ReadonlyArray<string>, place: Place): ReadonlyArray<string> => {
  const { clusterId, expected, url } = place
  if (expected === undefined || names.includes(expected)) return []
  return backupsIn(names).some((each) => each.clusterId === clusterId && each.mark)
    ? [`${expected} is gone from ${url}`]
    : [`this cluster's backups are gone from ${url}${isDirectory(place) ? ", so check that it is the right disk" : ""}`]
}
