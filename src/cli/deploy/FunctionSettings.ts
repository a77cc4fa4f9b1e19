/** Turns a function's `function.json`, its project's defaults and its `Procfile` into the settings of a deploy. */
import * as Effect from "effect/Effect"
import { existsSync, realpathSync } from "node:fs"
import { dirname, join, resolve } from "node:path"
import type * as Bundler from "../../bundler/Bundler.ts"
import { isFile } from "../../bundler/FileTree.ts"
import * as Procfile from "../../bundler/Procfile.ts"
import * as VariableFiles from "../../bundler/VariableFiles.ts"
import type * as Manifest from "../../contract/Manifest.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as JsonText from "../../os/text/JsonText.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import type * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import * as Project from "../../platform/declaration/Project.ts"
import * as SettingsFile from "../../platform/declaration/SettingsFile.ts"
import { CommandError } from "../Failure.ts"
import * as EnvFile from "./EnvFile.ts"

export { Runtime } from "../../platform/declaration/FunctionJson.ts"

export interface Settings {
  readonly name?: string
  /** Whether a file names the function, as opposed to its path. */
  readonly isNamed?: boolean
  /** The name of the project that lists the function. */
  readonly project?: string | undefined
  /** Whether there is a `function.json`, or a project to take defaults from. */
  readonly hasFile?: boolean
  /** The file or directory to bundle. */
  readonly path: string
  readonly env: Readonly<Record<string, string>>
  readonly limits: Readonly<Manifest.PartialLimits>
  readonly external: ReadonlyArray<string>
  readonly files: ReadonlyArray<string>
  /** Further settings for the bundler. */
  readonly build?: Bundler.Options
  /** The real paths of the project's env files, apart from those that these settings apply. */
  readonly foreignFiles?: ReadonlyArray<string>
  /** Production's env files, which `shoal dev` does not apply. */
  readonly skippedFiles?: ReadonlyArray<string>
  /** Whether the group is only the project's default. */
  readonly inheritsGroup?: boolean
  readonly spa?: boolean | undefined
  /** The path of a `function.json` that is next to the deployed file but was ignored. */
  readonly ignored?: string
  /** Every field in the file, decoded. `DeployOptions` derives the function's options from these. */
  readonly fields: FunctionJson.Decoded
  /** The files that these settings were read from. */
  readonly inputs: ReadonlyArray<string>
  /** The commands in the directory's `Procfile`. Empty if there is none, or if a file is being deployed. */
  readonly procfile: Procfile.Procfile
  readonly notices: ReadonlyArray<string>
}

const list = (value: string | ReadonlyArray<string> = []): ReadonlyArray<string> =>
  typeof value === "string" ? [value] : value

const readProcfile = (
  directory: string
): Effect.Effect<Pick<Settings, "inputs" | "notices" | "procfile">, CommandError> => {
  const file = join(directory, "Procfile")
  if (!existsSync(file)) return Effect.succeed({ inputs: [], notices: [], procfile: new Map() })

  const text = TextFile.readSync(file)
  if (text === undefined) return Effect.fail(failed(`${file} is not a readable UTF-8 text file of at most 64 KiB`))

  const { commands, ignoredLines } = Procfile.parse(text)
  const notices = ignoredLines.slice(0, 5).map((line) => `${file}:${line} was ignored: expected TYPE: COMMAND`)
  return Effect.succeed({ inputs: [file], notices, procfile: commands })
}

const visibilityOf = (fields: FunctionJson.Decoded) =>
  (fields.public ?? fields.private) &&
  { root: fields.static ?? fields.main, public: fields.public, private: fields.private }

/** Warns that deploying a project's output, such as `dist`, bypasses the project's lists of files. */
const describeOuterLists = (directory: string): ReadonlyArray<string> => {
  const parent = dirname(resolve(directory))
  const file = join(parent, "function.json")
  if (!existsSync(file)) return parent === dirname(parent) ? [] : describeOuterLists(parent)
  const root = JsonText.parse(TextFile.readSync(file) ?? "", { lenient: true })
  return "cause" in root || !["public", "private"].some((name) => root.fields?.has(name)) ? [] : [
    `"public" and "private" in ${file} do not apply when deploying a subdirectory. To apply them, deploy ${parent}`
  ]
}

const failed = (cause: unknown): CommandError =>
  new CommandError({ message: SystemError.messageOf(cause), reason: "not-bundled" })

const readOwn = (file: string): SettingsFile.SettingsFile | undefined => {
  const source = SettingsFile.read(file)
  return source && SettingsFile.decode(source, SettingsFile.parse(source), false)
}

/** Loads the function at `path` from the first of the projects that lists it. Undefined is the nearest one. */
export const findIn = (
  projects: ReadonlyArray<string | undefined>,
  path: string
): Effect.Effect<Project.Member | undefined, CommandError> =>
  Effect.mapBoth(Effect.forEach(projects, (root) => Project.findMember(path, root)), {
    onFailure: failed,
    onSuccess: (members) => members.find((member) => member !== undefined)
  })

export interface Selection {
  readonly environment?: string | undefined
  /** Set by `shoal dev`. */
  readonly isLocal?: boolean
}

const resolveIn = (directory: string, names: string | ReadonlyArray<string> | undefined): ReadonlyArray<string> =>
  list(names).map((name) => resolve(directory, name))

const realPaths = (files: ReadonlyArray<string>): ReadonlyArray<string> =>
  files.filter(isFile).map((name) => realpathSync(name))

/** Reads the env files that apply, and lists those that hold the values of another copy or function. */
const readVariables = Effect.fnUntraced(function*(
  { declared, directory, member }: {
    declared: SettingsFile.SettingsFile
    directory: string
    member: Project.Member | undefined
  },
  found: FunctionJson.Decoded,
  skipsFiles: boolean
) {
  const skippedFiles = skipsFiles ? resolveIn(directory, found.envFile) : []
  const envFiles = skipsFiles ? [] : resolveIn(directory, found.envFile)
  const variables = yield* Effect.forEach(envFiles, EnvFile.read)
  const env: Settings["env"] = Object.assign({}, ...variables, found.env)

  const applied = realPaths(envFiles)
  const own = new Set(member === undefined ? [] : [...applied, ...VariableFiles.list(directory)])
  const neighbors = member &&
    { ...member.neighbors, privateFiles: member.neighbors.privateFiles.filter((name) => !own.has(name)) }
  const allEnvFiles = [declared.base, ...declared.environments.values()].flatMap((_) => resolveIn(directory, _.envFile))
  const foreignFiles = realPaths(allEnvFiles).filter((name) => !applied.includes(name))
  return { allEnvFiles, applied, env, envFiles, foreignFiles, neighbors, skippedFiles }
})

/** An entry that starts with `!` is an exclusion, unless a file has that name. */
const splitFiles = (directory: string, entries: ReadonlyArray<string>): Record<"excluded" | "files", Array<string>> => {
  const isExclusion = (entry: string): boolean => entry.startsWith("!") && !existsSync(join(directory, entry))
  return {
    excluded: entries.filter(isExclusion).map((entry) => resolve(directory, entry.slice(1))),
    files: entries.filter((entry) => !isExclusion(entry)).map((entry) => resolve(directory, entry))
  }
}

/** Tells where the name and settings of a function that has a settings file come from. */
const originOf = (
  { base, environments }: Project.Member["declared"],
  member: Project.Member | undefined,
  environment = ""
): Pick<Settings, "hasFile" | "isNamed" | "project"> => {
  const hasOwnName = base.name !== undefined && member?.isNameDerived !== true
  const isNamed = hasOwnName || environments.get(environment)?.name !== undefined
  return { hasFile: true, isNamed, project: member?.project }
}

/** Returns the settings of a function without a `function.json`. */
const readDefaults = Effect.fnUntraced(function*(path: string, isMember: boolean) {
  const bare: Settings = {
    path,
    env: {},
    limits: {},
    external: [],
    files: [],
    fields: {},
    ...yield* readProcfile(path)
  }
  return isMember ? bare : { ...bare, notices: [...Project.describeIgnored(path), ...bare.notices] }
})

/** Reads a function's settings, including its project's defaults. Pass `known` if the project is already loaded. */
export const read = Effect.fn("FunctionSettings.read")(
  function*(path: string, { environment, isLocal = false }: Selection = {}, known?: Project.Member) {
    const defaults = yield* readDefaults(path, known !== undefined)
    const member = known ?? (yield* Effect.mapError(Project.findMember(path), failed))
    const home = Project.settingsDirectoryOf(path)
    const directory = home ?? dirname(path)
    const file = join(directory, "function.json")
    const declared = member?.declared ?? (home === undefined ? undefined : yield* Effect.try({
      try: () => readOwn(file),
      catch: failed
    }))
    if (declared === undefined) {
      if (environment !== undefined) {
        return yield* failed(`--environment: ${path} has no function.json to declare "environments" in`)
      }
      if (home === undefined) return existsSync(file) ? { ...defaults, ignored: file } : defaults
      return { ...defaults, notices: [...describeOuterLists(directory), ...defaults.notices] }
    }

    const { fields: found, notices } = yield* Effect.try({
      try: () => SettingsFile.select(declared, environment),
      catch: failed
    })
    const { allEnvFiles, applied, env, envFiles, foreignFiles, neighbors, skippedFiles } = yield* readVariables(
      { declared, directory, member },
      found,
      isLocal && environment === undefined
    )
    const ownFiles = resolveIn(directory, declared.environments.get(environment ?? "")?.files)
    const isCopy = isLocal || environment !== undefined

    const { excluded, files } = splitFiles(directory, list(found.files))
    const staticDirectory = found.static && resolve(directory, found.static)
    const settings: Settings = {
      ...defaults,
      ...(found.name === undefined ? {} : { name: found.name }),
      ...originOf(declared, member, environment),
      path: found.main === undefined || directory !== path ? path : join(directory, found.main),
      env,
      limits: found.limits ?? {},
      external: list(found.external).map((name) => name.trim()),
      files,
      build: {
        runtime: found.runtime,
        command: found.command,
        directory: home,
        disposable: found.disposable,
        excluded,
        envFiles: allEnvFiles,
        copy: isCopy ? { foreign: foreignFiles, own: [...applied, ...ownFiles], isLocal: !environment } : undefined,
        neighbors,
        staticDirectory,
        visibility: visibilityOf(found)
      },
      foreignFiles: [...foreignFiles, ...neighbors?.privateFiles ?? []],
      skippedFiles,
      inheritsGroup: member !== undefined && (declared.source.file !== file || !declared.root.fields?.has("group")),
      spa: found.spa,
      fields: found,
      notices: [...notices, ...defaults.notices],
      inputs: [...member?.inputs ?? [file], ...envFiles, ...defaults.inputs]
    }
    return settings
  }
)
