/** Stops a deploy that would discard the data in the running instances of an app. */
import * as Effect from "effect/Effect"
import type * as Manifest from "../../contract/Manifest.ts"
import * as Copy from "../../contract/protocol/Copy.ts"
import * as Volume from "../../contract/protocol/Volume.ts"
import * as UnsavedData from "../../contract/UnsavedData.ts"
import * as DevMode from "../../os/DevMode.ts"
import { badRequest } from "../api/AdminError.ts"
import { Catalog, type Staged } from "../catalog/Catalog.ts"
import type { Placer } from "../placement/Placer.ts"
import * as VolumePeers from "../volumes/VolumePeers.ts"

/** Files in previews and in `shoal dev` are temporary. */
const isTemporary = (live: Manifest.Manifest): boolean => DevMode.isOn || Copy.of(live)?.isEnvironment === false

export const check = Effect.fnUntraced(function*(placer: Placer["Service"], { disposable = [], manifest }: Staged) {
  const { name, options: { volumes = [] } = {}, version } = manifest
  const live = yield* Catalog.use((catalog) => Effect.orElseSucceed(catalog.resolve(name, undefined), () => undefined))
  if (live?.options?.runtime !== "process" || live.version === version || isTemporary(live)) return

  // Only a path that is new to the volume starts with the instance's files.
  const stored = (yield* VolumePeers.find(name))?.paths ?? []
  const fresh = volumes.filter((path) => !stored.includes(path))
  const paths = yield* placer.findUnsaved(live.version, [...fresh.map(Volume.placeOf), ...disposable])
  if (paths.length === 0) return

  const used = live.options.volumes ?? []
  const detached = stored.filter((path) => !used.includes(path))
  const remedy = paths.some((path) => Volume.toStored(detached, path) !== undefined)
    ? "Its volume has older files there, which only `shoal volume import` replaces."
    : UnsavedData.advise({ paths, volumes: used })
  return yield* badRequest(
    `nothing was changed, because replacing ${name} would discard what it wrote to ${paths.join(", ")}. ${remedy} ` +
      `To set the data aside on its node instead, run \`shoal stop ${name}\` first, and \`shoal start ${name}\` afterward`
  )
})
