/** Reads the live version's settings that a deploy keeps. The node decides that, but the bundler needs some of them,
 * such as a release command, and a flag such as `--scale` may adjust one. */
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as Routing from "../../bundler/Routing.ts"
import * as Manifest from "../../contract/Manifest.ts"
import type { Options } from "../../contract/options/Options.ts"
import { Build, type Origins } from "../../contract/options/Origins.ts"
import type { Owner } from "../../contract/protocol/ProjectNames.ts"
import * as WorkerdLink from "../../contract/protocol/WorkerdLink.ts"
import * as Schemas from "../../platform/api/Schemas.ts"
import * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import * as FlatSettings from "../../platform/deploy/FlatSettings.ts"
import * as SettingChanges from "../../platform/deploy/SettingChanges.ts"
import * as Declared from "../../sdk/workflow/plain/Declared.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { pick } from "../client/Responses.ts"
import type { CommandError } from "../Failure.ts"
import * as KvOption from "../options/KvOption.ts"
import type { Settings } from "./FunctionSettings.ts"

export interface Live extends Pick<Manifest.Manifest, "limits" | "options"> {
  /** The names of the plain variables, if they are known. */
  readonly env?: ReadonlyArray<string>
  readonly origins?: Origins
}

/** The settings that stay although neither the files nor the flags have them. */
export interface Kept {
  readonly limits: Manifest.PartialLimits
  readonly options: Options
  /** The names of the variables and secret references, including those of `shoal env`. */
  readonly variables: ReadonlyArray<string>
  readonly build: Build
}

export type Finder = (name: string) => Effect.Effect<Live | undefined, CommandError>

const Described = Schema.Struct({
  ...pick(Schemas.Described, "aliases", "origins").fields,
  versions: Schema.Array(pick(Schemas.Described.fields.versions.value, "version", "limits", "options", "env"))
})
const Listing = Schema.Array(pick(Schemas.Listed, "name", "limits", "options", "origins"))

/** Returns undefined if the function has no live version. */
export const read = (server: URL, name: string): Effect.Effect<Live | undefined, CommandError> =>
  AdminClient.call(server, "GET /system/functions/:name", { params: { name }, reads: Described }).pipe(
    Effect.map(({ aliases, origins, versions }) => {
      const live = versions.find(({ version }) => version === aliases[Manifest.live])
      return live && { ...live, ...origins && { origins } }
    }),
    Effect.catchIf(({ answer }) => answer?.["reason"] === "not-found", () => Effect.undefined)
  )

/** Whether the node knows of no such function, or would refuse its deploy too. */
const isAbsent = ({ answer }: CommandError): boolean =>
  ["unavailable", "out-of-scope", "forbidden"].includes(String(answer?.["reason"]))

export const findOn = (server: URL): Finder => (name) =>
  Effect.catchIf(read(server, name), isAbsent, () => Effect.undefined)

/** Looks up all of a project's functions with one request. */
export const findInProject = (server: URL, { name, preview }: Owner): Effect.Effect<Finder, CommandError> =>
  AdminClient.call(server, "GET /system/functions", { query: { project: name, preview }, reads: Listing }).pipe(
    Effect.catchIf(isAbsent, () => Effect.succeed([])),
    Effect.map((all) => new Map(all.map((each) => [each.name, each]))),
    Effect.map((byName): Finder => (name) => Effect.succeed(byName.get(name)))
  )

/** Selects the volumes and the settings from flags, and with `keep` also those of unknown origin. Returns undefined if
 * there are none. The node decides about a flag that overrides the file, because only it sees whether that has changed. */
export const keptOf = (live: Live, keep: boolean): Kept | undefined => {
  const { build = {}, file = [], flags = [] } = live.origins ?? {}
  const { keptEnv = [], workerd } = live.options ?? {}
  // Every deploy of a Worker adds the volume for its stores.
  const paths = live.options?.volumes?.filter((path) => workerd === undefined || path !== WorkerdLink.dataPath) ?? []
  const volumes = paths.length === 0 ? undefined : paths
  const isKept = (name: string): boolean => !file.includes(name) && (keep || flags.includes(name))
  const values = [...FlatSettings.ofVersion({ limits: live.limits, options: { ...live.options, origins: { flags } } })]
    .filter(([name]) => isKept(name))
  const { limits = {}, options: { secrets = {}, ...options } = {} } = FlatSettings.assign({}, values)

  const names = [...flags, ...live.env?.map(FlatSettings.ofVariable) ?? []].filter(isKept)
  const variables = [
    ...keptEnv,
    ...Object.keys(secrets),
    ...names.flatMap((name) => FlatSettings.toVariable(name) ?? [])
  ]
  if (values.length + variables.length + Object.keys(build).length === 0 && volumes === undefined) return undefined

  // Wrangler's configuration declares a Worker's private bindings, and a stale one would hide a rename.
  const kv = Record.filter(
    options.kv ?? {},
    (to, binding) => to === true ? workerd === undefined : !Declared.isImplied(binding)
  )
  const wasSpa = keep && live.origins === undefined && live.options?.static?.spa === true
  return {
    limits,
    options: {
      ...options,
      kv,
      secrets: Record.filter(secrets, (_, name) => !keptEnv.includes(name)),
      ...volumes && { volumes }
    },
    variables,
    build: wasSpa ? { spa: true } : build
  }
}

/** Returns the flags for the bundler: those of this deploy, and the earlier ones that `function.json` does not set. */
export const buildFlags = (
  flags: { readonly [Name in keyof Build]?: Build[Name] | undefined },
  { fields }: Settings,
  kept: Kept | undefined
): Build => {
  const earlier: Build = Struct.omit(kept?.build ?? {}, Struct.keys(Build.fields).filter((name) => name in fields))
  const { runtime = earlier.runtime, type = earlier.type } = flags
  const external = [...new Set([...earlier.external ?? [], ...flags.external ?? []])]
  return {
    ...runtime !== undefined && { runtime },
    ...type !== undefined && { type },
    ...external.length > 0 && { external },
    ...(flags.spa === true || earlier.spa === true) && { spa: true },
    ...(flags.procfile === true || earlier.procfile === true) && { procfile: true }
  }
}

/** Converts options to the fields of `function.json` that produce them, leaving out those that describe the code. */
export const toFields = (options: Options = {}): FunctionJson.Decoded => {
  const settings = Struct.omit(options, [
    "environment",
    "hashedAssets",
    "keptEnv",
    "origins",
    "project",
    "releaseExport",
    "runtime",
    "staticDirectory",
    "workerd"
  ])
  const { kv, schedules: all = [], secrets, static: site, ...same } = settings
  // Routes declare their own schedules.
  const schedules = all.filter(({ path }) => !Routing.isRunPath(path))
  const references = Object.entries(secrets ?? {}).map(([key, name]) => key === name ? name : `${key}=@${name}`)
  return {
    ...same,
    ...kv && KvOption.toFields(kv),
    ...schedules.length > 0 && { schedule: schedules },
    ...secrets && { secrets: references },
    ...site?.spa === true && { spa: true }
  }
}

/** Puts the kept limits and options underneath a function's settings. The node carries over the variables. */
export const inherit = (
  kept: Kept,
  settings: Settings,
  usesProcfile: boolean,
  detached: ReadonlyArray<string> = []
): Settings => {
  const { kv, processes, release, secrets: _, volumes, ...options } = kept.options
  // The Procfile's commands take precedence too.
  const isDeclared = (type: string): boolean => usesProcfile && settings.procfile.has(type)
  const ownProcesses = Record.map(
    settings.fields.processes ?? {},
    (each) => typeof each === "string" ? { command: each } : each
  )
  const inherited = {
    ...toFields(options),
    ...volumes && { volumes: volumes.filter((path) => !detached.map(FunctionJson.normalizePath).includes(path)) },
    ...release &&
      { release: isDeclared("release") ? { ...release, command: settings.procfile.get("release") } : release },
    ...processes &&
      { processes: Record.map(processes, (each, type) => isDeclared(type) ? { count: each.count } : each) }
  }
  const fields: FunctionJson.Decoded = SettingChanges.merge(inherited, {
    ...settings.fields,
    ...settings.fields.processes && { processes: ownProcesses },
    kv: { ...kv, ...FunctionJson.bindingsOf(settings.fields.kv) }
  })
  return { ...settings, fields, limits: { ...kept.limits, ...settings.limits } }
}
