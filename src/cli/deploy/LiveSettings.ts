/** Compares a deploy with the live version before anything changes, and carries over that version's settings. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import { createInterface } from "node:readline"
import * as Routing from "../../bundler/Routing.ts"
import * as DefaultEnv from "../../contract/DefaultEnv.ts"
import * as Manifest from "../../contract/Manifest.ts"
import type { Options } from "../../contract/options/Options.ts"
import * as WorkerdLink from "../../contract/protocol/WorkerdLink.ts"
import * as Schemas from "../../platform/api/Schemas.ts"
import * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import * as SettingChanges from "../../platform/deploy/SettingChanges.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { pick } from "../client/Responses.ts"
import { CommandError } from "../Failure.ts"
import * as KvOption from "../options/KvOption.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as DeployReport from "./DeployReport.ts"
import type { Settings } from "./FunctionSettings.ts"

export interface Live extends Pick<Manifest.Manifest, "limits" | "options"> {
  /** The names of the plain variables. */
  readonly env: ReadonlyArray<string>
}

const Described = Schema.Struct({
  ...pick(Schemas.Described, "aliases").fields,
  versions: Schema.Array(pick(Schemas.Described.fields.versions.value, "version", "limits", "options", "env"))
})

/** Returns undefined if the function has no live version. */
export const read = (server: URL, name: string): Effect.Effect<Live | undefined, CommandError> =>
  AdminClient.call(server, "GET /system/functions/:name", { params: { name }, reads: Described }).pipe(
    Effect.map(({ aliases, versions }) => versions.find(({ version }) => version === aliases[Manifest.live])),
    Effect.catchIf(({ answer }) => answer?.["reason"] === "not-found", () => Effect.undefined)
  )

/** Converts options to the fields of `function.json` that produce them, leaving out those that describe the code. */
export const toFields = (options: Options = {}): FunctionJson.Decoded => {
  const settings = Struct.omit(options, ["hashedAssets", "keptEnv", "project", "runtime", "staticDirectory", "workerd"])
  const { kv, schedules: all = [], secrets, static: site, ...same } = settings
  // Routes declare their own schedules.
  const schedules = all.filter(({ path }) => !Routing.isRunPath(path))
  const references = Object.entries(secrets ?? {}).map(([key, name]) => key === name ? name : `${key}=@${name}`)
  return {
    ...same,
    ...kv && { kv: KvOption.toField(kv) },
    ...schedules.length > 0 && { schedule: schedules },
    ...secrets && { secrets: references },
    ...site?.spa === true && { spa: true }
  }
}

/** Puts the live version's limits and options underneath a project's settings. The node carries over the variables. */
export const inherit = (
  live: Live,
  settings: Settings,
  usesProcfile: boolean,
  detached: ReadonlyArray<string> = []
): Settings => {
  const { health, kv, processes, release, secrets: _, volumes, ...options } = live.options ?? {}
  // The Procfile's commands take precedence too.
  const isDeclared = (type: string): boolean => usesProcfile && settings.procfile.has(type)
  const inherited = {
    ...toFields(options),
    // Only workerd serves its own health check.
    ...health !== undefined && (options.workerd === undefined || health !== WorkerdLink.healthPath) && { health },
    ...volumes && { volumes: volumes.filter((path) => !detached.map(FunctionJson.normalizePath).includes(path)) },
    ...release &&
      { release: isDeclared("release") ? { ...release, command: settings.procfile.get("release") } : release },
    ...processes &&
      { processes: Record.map(processes, (each, type) => isDeclared(type) ? { count: each.count } : each) }
  }
  const own = settings.fields.processes &&
    { processes: Record.map(settings.fields.processes, (each) => typeof each === "string" ? { command: each } : each) }
  // Wrangler's configuration declares a Worker's private bindings, and a stale one would hide a rename.
  const kept = kv && Record.filter(kv, (to) => to !== true || options.workerd === undefined)
  const bindings = kept && { kv: { ...kept, ...FunctionJson.bindingsOf(settings.fields.kv) } }
  const fields: FunctionJson.Decoded = SettingChanges.merge(inherited, { ...settings.fields, ...own, ...bindings })
  return {
    ...settings,
    fields,
    spa: fields.spa,
    limits: { ...SettingChanges.explicitLimits(live), ...settings.limits }
  }
}

interface Next {
  readonly env: Readonly<Record<string, string>>
  readonly limits: Manifest.PartialLimits
  readonly options: Options
  readonly keepsEnv: boolean
}

/** Describes the variables and settings that a deploy would remove or reset. */
export const dropped = (live: Live, { env, keepsEnv, limits, options }: Next): ReadonlyArray<string> => {
  const { keptEnv = [], secrets } = live.options ?? {}
  const remaining = [...Object.keys({ ...DefaultEnv.variables, ...env, ...options.secrets }), ...keptEnv]
  const names = keepsEnv ? [] : [...live.env, ...Object.keys(secrets ?? {})].filter((name) => !remaining.includes(name))
  return [...names.sort(), ...SettingChanges.lost(live, { limits: Manifest.withDefaults(limits), options })]
}

/** A script may have a terminal that nobody watches. */
const answerTimeout = "20 seconds"

/** Warns about the `lost` settings, or asks in a terminal. Returns whether the user wants to keep them. */
export const confirm = Effect.fnUntraced(
  function*(name: string, lost: ReadonlyArray<string>, mayAsk: boolean) {
    const { env, input, printError, terminal } = yield* Session
    const stdin = mayAsk && terminal.interactive && !env["CI"] ? input() : undefined
    const warning = `about to remove from ${name}: ${lost.join("; ")}. To keep them, pass --keep`
    const remove = Effect.as(DeployReport.warn(warning), false)
    if (stdin === undefined || !("isTTY" in stdin) || stdin.isTTY !== true) return yield* remove
    const list = lost.map((each) => `  ${Table.clean(each)}\n`).join("")
    yield* printError(`This deploy would remove these settings from ${name}:\n${list}`)
    yield* printError("To skip this question, pass --keep or --replace.\n")
    const reader = yield* Effect.acquireRelease(
      Effect.sync(() => createInterface({ input: stdin, terminal: false })),
      (reader) => Effect.sync(() => reader.close())
    )
    const lines = reader[Symbol.asyncIterator]()
    while (true) {
      yield* printError(
        `Keep them, remove them, or cancel? Without an answer in ${answerTimeout}, they are removed. [K/r/c] `
      )
      const line = yield* Effect.timeoutOption(Effect.promise(() => lines.next()), answerTimeout)
      if (Option.isNone(line)) return yield* Effect.andThen(printError("no answer, so they are removed\n"), remove)
      const { value = "c" } = line.value
      const answer = String(value).trim()
      if (/^(?:k|keep|)$/i.test(answer)) return true
      if (/^(?:r|remove)$/i.test(answer)) return false
      if (/^(?:c|cancel)$/i.test(answer)) {
        return yield* new CommandError({ message: `canceled; ${name} was not changed` })
      }
    }
  },
  Effect.scoped
)
