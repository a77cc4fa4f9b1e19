/** `shoal deploy --save`: writes a deploy's flags to `function.json`. */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Record from "effect/Record"
import { existsSync, readFileSync } from "node:fs"
import { join, relative } from "node:path"
import * as SystemError from "../../os/SystemError.ts"
import * as JsonEdit from "../../os/text/JsonEdit.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import type { Declaration } from "../../platform/api/Schemas.ts"
import * as Project from "../../platform/declaration/Project.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as DeployOptions from "../options/DeployOptions.ts"
import type * as OptionFlags from "../options/OptionFlags.ts"
import { Session } from "../Session.ts"
import * as DeployBundle from "./DeployBundle.ts"
import * as DeployReport from "./DeployReport.ts"
import * as DeployValues from "./DeployValues.ts"
import * as FunctionSettings from "./FunctionSettings.ts"
import * as LiveSettings from "./LiveSettings.ts"

type Tree = Readonly<Record<string, unknown>>

interface Flags extends OptionFlags.Values {
  readonly name: string | undefined
  readonly env: ReadonlyArray<string>
  readonly envFile?: ReadonlyArray<string>
  readonly external?: ReadonlyArray<string>
  readonly runtime?: string | undefined
  readonly type?: string | undefined
  readonly environment?: string | undefined
  readonly spa?: boolean
}

/** Returns the directory whose `function.json` a deploy of `path` reads. */
export const directoryOf = (path: string): Effect.Effect<string, UsageError> =>
  Effect.filterOrFail(
    Effect.sync(() => Project.settingsDirectoryOf(path)),
    (directory) => directory !== undefined,
    () =>
      new UsageError({
        message: `--save: ${path} has no function.json; deploy a directory, or a file named index, handler or main`
      })
  )

/** Returns the secret references of earlier flags, except those that one of the plain `variables` replaces. */
const keptSecrets = (kept: LiveSettings.Kept | undefined, variables: object): Readonly<Record<string, string>> =>
  Record.filter(kept?.options.secrets ?? {}, (_, name) => !(name in variables))

/** Describes a deploy as if `save` had already run. Otherwise, the node would record the saved settings as those of
 * flags, and deleting one from the file would not remove it. */
export const anticipate = (
  request: Parameters<typeof DeployBundle.resolveSettings>[0] & { readonly bundle: DeployBundle.Bundle },
  flags: Flags
): { readonly bundle: DeployBundle.Bundle; readonly declared: Declaration } => {
  const { bundle } = request
  const { env } = DeployBundle.resolveSettings(request)
  const secrets = DeployValues.nonEmpty({ ...keptSecrets(bundle.kept, env), ...bundle.options.secrets })
  // A value that `--env NAME` copies from the shell is never saved.
  const savedEnv = { ...bundle.settings.env, ...Record.filter(env, (_, name) => !flags.env.includes(name)) }
  return {
    bundle: { ...bundle, options: { ...bundle.options, ...secrets && { secrets } } },
    declared: { env: savedEnv, flags: DeployBundle.declarationFor(request).flags ?? [] }
  }
}

/** Saves the flags, and the settings of earlier flags that the deploy `kept`. `variables` are the deploy's plain variables. */
export const save = Effect.fnUntraced(
  function*(
    path: string,
    flags: Flags,
    { kept, variables }: { kept: LiveSettings.Kept | undefined; variables: object }
  ) {
    const directory = yield* directoryOf(path)
    const own = yield* FunctionSettings.read(path, flags)
    const { fields, procfile } = own
    const build = LiveSettings.buildFlags(flags, own, kept)
    const usesProcfile = build.procfile === true || fields.procfile === true
    const merged = kept === undefined ? own : LiveSettings.inherit(kept, own, usesProcfile)
    const bound = keptSecrets(kept, variables)
    const { secrets, ...options } = yield* DeployOptions.resolve(
      { ...flags, procfile: usesProcfile },
      merged.fields,
      procfile
    )
    const before: Tree = LiveSettings.toFields(
      yield* DeployOptions.resolve({ procfile: usesProcfile }, fields, procfile)
    )
    const after: Tree = LiveSettings.toFields({
      ...options,
      ...(secrets ?? DeployValues.nonEmpty(bound)) && { secrets: { ...bound, ...secrets } },
      ...options.schedules && fields.timezone &&
        { schedules: options.schedules.map((each) => ({ timezone: "UTC", ...each })) }
    })
    const written: Tree = fields
    const add = (old: string | ReadonlyArray<string> = [], more: ReadonlyArray<string> = []) =>
      more.length === 0 ? undefined : [...new Set([old, more].flat())]
    const changes = Record.filter({
      name: flags.name,
      runtime: build.runtime,
      type: build.type,
      spa: build.spa,
      domains: add(fields.domains, flags.domain),
      env: DeployValues.nonEmpty(yield* DeployValues.parseEnv(flags.env.filter((text) => text.includes("=")), {})),
      envFile: add(fields.envFile, flags.envFile?.map((file) => relative(directory, file))),
      external: add(fields.external, build.external),
      limits: DeployValues.nonEmpty({ ...merged.limits, ...yield* DeployValues.parseLimits(flags) }),
      procfile: build.procfile,
      ...Record.filter(after, (value, name) => !Equal.equals(value, before[name]))
    }, (value, name) => value !== undefined && !Equal.equals(value, written[name]))
    const file = join(directory, "function.json")
    const names = Object.keys(changes)
    const edit = flags.environment === undefined ? changes : { environments: { [flags.environment]: changes } }
    yield* Effect.try({
      try: () => {
        const text = existsSync(file) ? TextFile.decode(readFileSync(file)) ?? "" : "{}\n"
        if (names.length > 0) TextFile.replaceSync(file, JsonEdit.merge(text, edit))
      },
      catch: (cause) =>
        new CommandError({
          message: `deployed, but could not save the settings: ${SystemError.explainFile(cause, file)}`
        })
    })
    const { printError } = yield* Session
    yield* printError(
      names.length === 0 ? `${file} has these settings already\n` : `saved ${names.join(", ")} in ${file}\n`
    )
    const copied = flags.env.filter((text) => !text.includes("=")).join(", ")
    if (copied === "") return
    yield* DeployReport.warn(`${copied} came from your shell, and was not saved. Use \`shoal env set\` or a secret`)
  }
)
