/** The steps of a deploy and of a rollback that concern the function's volume. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import * as AdminError from "../api/AdminError.ts"
import { badRequest } from "../api/AdminError.ts"
import * as ProgressStream from "../api/ProgressStream.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as FeatureCheck from "../catalog/FeatureCheck.ts"
import * as Manifest from "../functions/Manifest.ts"
import * as Options from "../functions/options/Options.ts"
import * as Twins from "../functions/protocol/Twins.ts"
import * as Volume from "../functions/protocol/Volume.ts"
import * as Placement from "../placement/Placement.ts"
import type { Placer } from "../placement/Placer.ts"
import * as VolumePeers from "../volumes/VolumePeers.ts"
import type { VolumeRecord } from "../volumes/VolumeRecord.ts"
import * as Volumes from "../volumes/Volumes.ts"
import * as DeployEnvironment from "./DeployEnvironment.ts"

interface Request extends DeployEnvironment.Deploy {
  readonly detachVolumes?: ReadonlyArray<string>
  readonly rollout?: unknown
}

/** Adds the paths that the function uses already, because only `detachVolumes` may remove one. */
export const resolve = Effect.fnUntraced(function*<R extends Request>(request: R) {
  const { alias = Manifest.live, detachVolumes = [], name, options: { volumes: declared = [], ...options } = {} } =
    request
  const [previous, record] = [yield* DeployEnvironment.findPrevious(request), yield* VolumePeers.find(name)]
  const carried = (previous === undefined && alias === Manifest.live ? record?.paths : previous?.options?.volumes) ?? []
  const unknown = detachVolumes.find((path) => !carried.includes(path) || declared.includes(path))
  if (unknown !== undefined) {
    return yield* badRequest(
      `cannot detach ${unknown.slice(0, 100)}: ${name} does not use it, or this deploy declares it`
    )
  }
  const volumes = [...new Set([...carried, ...declared])].filter((path) => !detachVolumes.includes(path)).sort()
  if (volumes.length === 0) return carried.length === 0 ? request : { ...request, options }
  const detach = `To stop using a path and keep its data, pass --detach-volume ${volumes[0]}`
  if (declared.some((path) => path !== Volume.placeOf(path))) {
    yield* FeatureCheck.ensure(FeatureLevel.v4, `a path that starts with ${Volume.filePrefix}`)
  }
  if (Result.isFailure(Schema.decodeResult(Options.Volumes)(volumes.map(Volume.placeOf)))) {
    return yield* badRequest(`the paths ${volumes.join(", ")} overlap or are invalid. ${detach}`)
  }
  if (options.runtime !== "process") return yield* badRequest(`a volume requires --runtime process. ${detach}`)
  if (record === undefined && previous?.options?.volumes !== undefined) {
    return yield* AdminError.of(
      "no-volume",
      `the volume of ${name} is missing: run \`shoal volume import ${name} PATH\`, or remove the function to start empty`
    )
  }
  return { ...request, options: { ...options, volumes } }
})

/** Fails unless the node that holds a volume is running. */
export const requireOwner = Effect.fnUntraced(function*(name: string, record: VolumeRecord) {
  return VolumePeers.ownerOf(yield* (yield* ClusterManager).view, record) ?? (yield* AdminError.of(
    "volume-down",
    `the volume of ${name} is on ${record.node}, which is not running. Start that node, or if it is gone for good, ` +
      `run \`shoal volume restore ${name}\``
  ))
})

/** Returns the requested node, or else the one with the most room that is not on the machine `except`. */
export const chooseNode = Effect.fnUntraced(function*(
  placer: Placer["Service"],
  { except = "", node }: { readonly node?: string | undefined; readonly except?: string }
) {
  const view = yield* (yield* ClusterManager).view
  const nodes = VolumePeers.nodesOf(view).filter(({ id }) => Twins.machineOf(id) !== Twins.machineOf(except))
  const wanted = node === undefined
    ? [...Placement.byHeadroom(yield* placer.survey).map(({ id }) => id), view.self, ...nodes.map(({ id }) => id)]
    : [node]
  return wanted.flatMap((id) => Twins.findOwner(nodes, id)?.id ?? [])[0] ??
    (yield* badRequest(node === undefined ? "no other node is running" : `${node.slice(0, 100)} is not a running node`))
})

/** Creates the version's volume or its new paths, and takes a snapshot before a release command. Returns warnings. */
export const prepare = Effect.fnUntraced(function*(
  placer: Placer["Service"],
  manifest: Manifest.Manifest,
  { isLive, node }: { readonly isLive: boolean; readonly node: string | undefined }
) {
  const { name, options } = manifest
  if (options?.volumes === undefined) return []
  if (!isLive && Volume.isExclusive(manifest)) {
    return yield* badRequest(
      "a canary or an alias would share the volume with the live version; allow that with --instances 2"
    )
  }
  const [{ send }, { self }, record] = [
    yield* Volumes.get,
    yield* (yield* ClusterManager).view,
    yield* VolumePeers.find(name)
  ]
  const owner = yield* record === undefined ? chooseNode(placer, { node }) : requireOwner(name, record)
  const warnings = yield* send(owner, { _tag: "Prepare", manifest, holder: self })
  yield* ProgressStream.step(
    `${record === undefined ? "created a" : "using the"} volume for ${options.volumes.join(", ")} on ${owner}`
  )
  if (record === undefined || options.release === undefined) return warnings
  yield* ProgressStream.step(`taking a snapshot of the volume of ${name}`)
  const flaws = yield* Effect.catchIf(
    send(owner, { _tag: "Snapshot", name, reason: "release" }),
    ({ isFull, reason }) => reason === "too-large" || isFull === true,
    ({ message }) => Effect.succeed([message])
  )
  if (Volume.isExclusive(manifest) && record.settings?.stopsForRelease === undefined) {
    yield* ProgressStream.step(
      `the app keeps running during its release command; if they cannot share the data, run \`shoal volume set ${name} --release stop\``
    )
  }
  return [...warnings, ...flaws]
})

/** Rejects a rollback to a version that would run without the data of the live one. */
export const checkRollback = Effect.fnUntraced(function*({ name, options, version }: Manifest.Manifest) {
  const live = yield* Effect.orElseSucceed((yield* Catalog).resolve(name, undefined), () => undefined)
  const missing = live?.options?.volumes?.filter((path) => options?.volumes?.includes(path) !== true) ?? []
  if (missing.length === 0) return
  return yield* badRequest(
    `version ${version.slice(0, 12)} would run without the volume for ${
      missing.join(", ")
    }. Deploy its code again instead`
  )
})
