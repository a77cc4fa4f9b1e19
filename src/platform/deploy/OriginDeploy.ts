/** The step of a deploy that leaves alone what the deploy does not own: another source's function, and the settings of
 * earlier flags. It reads the local catalog, so refresh that first. */
import * as Effect from "effect/Effect"
import * as Struct from "effect/Struct"
import type { Origins } from "../../contract/options/Origins.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import type * as Schemas from "../api/Schemas.ts"
import * as FeatureCheck from "../catalog/FeatureCheck.ts"
import * as DeployEnvironment from "./DeployEnvironment.ts"
import * as SettingOrigins from "./SettingOrigins.ts"
import * as Sources from "./Sources.ts"

export interface Request extends DeployEnvironment.Deploy, Schemas.Provenance {
  readonly isEmbedded?: boolean
}

/** Whether every node can store origins. Until then, a deploy records none, as 0.11.0 did. */
const canRecord = Effect.isSuccess(FeatureCheck.ensure(FeatureLevel.v10, "recording origins"))

export const refuseUnclear = (name: string, settings: ReadonlyArray<string>): AdminError.AdminError =>
  AdminError.of(
    "unclear-settings",
    `this deploy leaves out settings of ${name} whose origin is unclear: ${abridge(settings, 20)}. ` +
      "Nothing was deployed. Pass --keep to keep them, or --replace to remove them",
    { more: { settings } }
  )

const checkSource = Effect.fnUntraced(function*({ isNameDerived, name, options, source = {}, takeOver }: Request) {
  const live = yield* DeployEnvironment.findPrevious({ name })
  const other = live && isNameDerived === true && takeOver !== true ? Sources.findOther(live, source) : undefined
  if (other !== undefined) {
    return yield* AdminError.of(
      "function-taken",
      `${name} was deployed from ${other}. Give yours another name with --name or in its function.json, ` +
        "or deploy with --take-over to replace that function, with its domains, data and secrets"
    )
  }
  const isInProject = options?.project !== undefined
  return isInProject ? undefined : Sources.merge(live?.options?.origins?.source, source, takeOver === true)
})

const withOrigins = Effect.fnUntraced(function*<R extends Request>(request: R, origins: Origins = {}) {
  const options = Struct.omit(request.options ?? {}, ["origins"])
  const isRecorded = Object.keys(origins).length > 0 && (yield* canRecord)
  const result: R = { ...request, options: isRecorded ? { ...options, origins } : options }
  return result
})

/** Adds the settings that stay, and the record of origins. An update has both already. */
export const resolve = Effect.fnUntraced(function*<R extends Request>(request: R) {
  if (request.over !== undefined) {
    return { request: yield* withOrigins(request, request.options?.origins), kept: [], removed: [] }
  }
  if (request.keep === true && request.replace === true) {
    return yield* AdminError.badRequest("keep and replace cannot be combined")
  }

  const source = yield* checkSource(request)
  const previous = yield* DeployEnvironment.findPrevious(request)
  const { isEmbedded = false, name } = request
  // A program's call declares all its settings, so it owns every one that no flag has set.
  const { kept, origins, removed, settings, unclear } = SettingOrigins.resolve(
    previous,
    isEmbedded ? { ...request, declared: {} } : request
  )
  if (unclear.length > 0 && !isEmbedded) return yield* refuseUnclear(name, unclear)

  // Code that is sent without files gets the copy's variables, so it must not reach production either.
  const isBare = request.declared === undefined && request.replace !== true && !isEmbedded
  const environment = isBare ? previous?.options?.environment : undefined
  const options = { ...environment !== undefined && { environment }, ...settings.options }
  const recorded = { ...Struct.omit(origins, isEmbedded ? ["source", "file"] : ["source"]), ...source && { source } }
  return { request: yield* withOrigins({ ...request, ...settings, options }, recorded), kept, removed }
})
