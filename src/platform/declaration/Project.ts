/** Finds and loads a project: the functions that a `shoal.json` declares, each with its merged settings. */
import * as ByteSize from "effect/ByteSize"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Entry from "../../bundler/Entry.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Neighbors from "../../bundler/Neighbors.ts"
import * as Packages from "../../bundler/Packages.ts"
import * as VariableFiles from "../../bundler/VariableFiles.ts"
import { FunctionName } from "../../contract/Manifest.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as SystemError from "../../os/SystemError.ts"
import type * as JsonText from "../../os/text/JsonText.ts"
import type * as FunctionJson from "./FunctionJson.ts"
import * as ProjectFile from "./ProjectFile.ts"
import { Previews, ProjectJson } from "./ProjectJson.ts"
import * as SettingsFile from "./SettingsFile.ts"
import { DeclarationError } from "./SettingsFile.ts"

export const fileName = ProjectFile.name
/** The environment that previews use. Every function of a project has it, even if no file declares it. */
export const previewEnvironment = "preview"

export interface Member {
  readonly name: string
  /** Whether the name comes from the path. */
  readonly isNameDerived: boolean
  /** The function's directory, or its only file. */
  readonly path: string
  /** The base for the paths in `settings`. */
  readonly directory: string
  /** The project's defaults, overridden by the function's `function.json`. */
  readonly settings: FunctionJson.Decoded
  /** The same settings with their environments, for `SettingsFile.select`. */
  readonly declared: SettingsFile.SettingsFile
  /** The settings files that exist. */
  readonly inputs: ReadonlyArray<string>
  readonly neighbors: Neighbors.Neighbors
  /** The project's name. */
  readonly project: string
}

export interface Project {
  readonly name: string
  /** The directory of `shoal.json`. All paths are relative if the project was loaded by a relative path. */
  readonly directory: string
  /** Sorted by path. */
  readonly functions: ReadonlyArray<Member>
  /** The globs that match no function. */
  readonly unmatched: ReadonlyArray<string>
  /** The limit of each namespace in a copy. */
  readonly kvBytes: number | undefined
}

interface Declaration extends Pick<Project, "directory" | "kvBytes" | "name"> {
  readonly globs: ReadonlyArray<string>
  readonly defaults: SettingsFile.SettingsFile
}

/** Whether a directory declares a project, or seems meant to. */
export const isAt = (directory: string): boolean => {
  const { _tag } = ProjectFile.classify(directory)
  return _tag === "Project" || _tag === "Doubtful"
}

/** Without paths, a command applies to the project or the function that the working directory declares, if any. */
export const orWorkingDirectory = (paths: ReadonlyArray<string>): ReadonlyArray<string> =>
  paths.length === 0 && (isAt(".") || FileTree.isFile("function.json")) ? ["."] : paths

/** Lists `path` and the directories above it, which are relative if it is. */
const upward = (path: string): ReadonlyArray<string> => {
  const parent = Path.join(path, "..")
  return Path.resolve(parent) === Path.resolve(path) ? [path] : [path, ...upward(parent)]
}

/** Returns the nearest directory at or above `path` that declares a project. */
export const locate = (path: string): string | undefined => upward(path).find(isAt)

/** Searches for the project of a function that was given by its path. Only a file that is clearly a project's counts. */
const search = (path: string): { readonly directory?: string; readonly warnings: ReadonlyArray<string> } => {
  const warnings: Array<string> = []
  for (const directory of upward(path)) {
    const kind = ProjectFile.classify(directory)
    if (kind._tag === "Project") return { directory, warnings }
    if (kind._tag === "None") continue
    warnings.push(`${Path.join(directory, fileName)} declares no project and was ignored, because ${kind.problem}`)
  }
  return { warnings }
}

/** Warns about each `shoal.json` that `findMember` skips, in case it was meant to be a project's. */
export const describeIgnored = (path: string): ReadonlyArray<string> => search(path).warnings

const decodeKvSize = (source: SettingsFile.Source, root: JsonText.Value): number | undefined => {
  const found = root.fields?.get("previews")
  if (found === undefined) return undefined
  const listed = found.fields?.get("environments")
  if (listed !== undefined) {
    const declared = [listed.value].flat().map((name) => `${JSON.stringify(name)}: {}`).join(", ")
    const remedy = `delete it, and make sure that "defaults" has "environments": { ${declared} }`
    throw SettingsFile.errorAt(
      source,
      listed.at,
      `"previews.environments": every environment is isolated, so ${remedy}`
    )
  }
  SettingsFile.checkNames(source, found, Object.keys(Previews.fields))
  if (!Schema.is(Previews)(found.value)) {
    throw SettingsFile.errorAt(source, found.at, `"previews": expected an object such as { "kvSize": "64MiB" }`)
  }

  const { kvSize } = found.value
  if (kvSize === undefined) return undefined
  const kvBytes = Option.getOrElse(Option.flatMap(ByteSize.fromString(kvSize), ByteSize.toNumber), () => 0)
  if (kvBytes > 0) return kvBytes
  throw SettingsFile.errorAt(source, found.at, `"previews.kvSize": expected a size with a unit, such as 16MiB`)
}

const decodeDefaults = (source: SettingsFile.Source, root: JsonText.Value): SettingsFile.SettingsFile => {
  const value = root.fields?.get("defaults") ?? { ...root, fields: new Map() }
  const { base, environments } = SettingsFile.decode(source, value, true)
  if ([base, ...environments.values()].some(({ name }) => name !== undefined)) {
    throw SettingsFile.errorAt(source, value.at, `"defaults" cannot have a "name": set it in a function.json`)
  }

  const anchor = (fields: FunctionJson.Decoded): FunctionJson.Decoded =>
    fields.envFile === undefined
      ? fields
      : { ...fields, envFile: [fields.envFile].flat().map((name) => Path.resolve(source.file, "..", name)) }
  const anchored = Array.from(environments, ([name, fields]) => [name, anchor(fields)] as const)
  return { source, root: value, base: anchor(base), environments: new Map([[previewEnvironment, {}], ...anchored]) }
}

const readDeclaration = (directory: string): Declaration => {
  const source = SettingsFile.read(Path.join(directory, fileName))
  if (source === undefined) throw new DeclarationError({ message: `${directory} has no ${fileName}` })
  const root = SettingsFile.parse(source)
  SettingsFile.checkNames(source, root, Object.keys(ProjectJson.fields))

  const required = <A>(name: string, schema: Schema.Codec<A>, expected: string): A => {
    const { at = root.at, value } = root.fields?.get(name) ?? {}
    if (Schema.is(schema)(value)) return value
    throw SettingsFile.errorAt(source, at, `"${name}"${value === undefined ? " is missing" : ""}: expected ${expected}`)
  }
  const name = required("name", ProjectJson.fields.name, ProjectNames.rule)
  const globs = required("functions", ProjectJson.fields.functions, `a list of paths or globs, such as ["fns/*"]`)
    .map((glob) => glob.trim().replaceAll("\\", "/"))
  return { name, directory, globs, kvBytes: decodeKvSize(source, root), defaults: decodeDefaults(source, root) }
}

/** Git leaves a deleted function's directory behind if it has ignored files. */
const hasContent = (directory: string): boolean =>
  Fs.readdirSync(directory).some((name) => name !== "node_modules" && !name.startsWith("."))

/** Node.js finds nothing for a glob that names the directory itself. */
const findPaths = (directory: string, glob: string): ReadonlyArray<string> =>
  glob !== "" && Path.resolve(directory, glob) === Path.resolve(directory)
    ? ["."]
    : Fs.globSync(glob, { cwd: directory })

/** A glob matches files only if it ends in an extension, so that `fns/*` skips `fns/shared.ts`. */
const expand = (directory: string, glob: string): ReadonlyArray<string> =>
  findPaths(directory, glob).filter((path) => !path.split(Path.sep).includes("node_modules"))
    .map((path) => Path.isAbsolute(path) ? path : Path.join(directory, path))
    .filter((path) =>
      FileTree.isDirectory(path)
        ? hasContent(path)
        : Path.extname(glob) !== "" && Entry.sources.includes(Path.extname(path)) &&
          !/\.(?:d|spec|test)\.\w+$/.test(path)
    )

const match = ({ directory, globs }: Declaration): ReadonlyMap<string, ReadonlyArray<string>> => {
  const exclusions = globs.filter((glob) => glob.startsWith("!"))
  const excluded = new Set(
    exclusions.flatMap((glob) => Fs.globSync(glob.slice(1), { cwd: directory }))
      .map((path) => Path.resolve(directory, path))
  )
  const isKept = (path: string): boolean => !Packages.ancestors(Path.resolve(path)).some((each) => excluded.has(each))
  const find = (glob: string) => expand(directory, glob).filter(isKept)
  return new Map(globs.filter((glob) => !exclusions.includes(glob)).map((glob) => [glob, find(glob)]))
}

/** Returns the directory whose `function.json` applies. A file has one only if it is named index, handler or main. */
export const settingsDirectoryOf = (path: string): string | undefined => {
  if (FileTree.isDirectory(path)) return path
  return FileTree.isFile(path) && /^(index|handler|main)\.[^.]+$/.test(Path.basename(path))
    ? Path.dirname(path)
    : undefined
}

const neighborsOf = ({ defaults }: Declaration, paths: ReadonlyArray<string>): Neighbors.Neighbors => {
  const homes = paths.flatMap((path) => settingsDirectoryOf(path) ?? [])
  const files = homes.map((home) => Path.join(home, "function.json"))
  return {
    functions: paths.map((path) => settingsDirectoryOf(path) ?? path).filter((path) => Fs.existsSync(path)).map((
      path
    ) => Fs.realpathSync(path)),
    privateFiles: [
      ...[defaults.source.file, ...files].flatMap(Neighbors.privateFilesOf),
      ...homes.flatMap(VariableFiles.list)
    ]
  }
}

const readMember = (
  { defaults, directory: root, name: project }: Declaration,
  path: string,
  neighbors: Neighbors.Neighbors
): Member => {
  const directory = settingsDirectoryOf(path)
  const source = directory === undefined ? undefined : SettingsFile.read(Path.join(directory, "function.json"))
  const own = source && SettingsFile.decode(source, SettingsFile.parse(source), true)
  const merged = own === undefined ? defaults : SettingsFile.merge(defaults, own)

  // The name of the project's own directory differs between clones.
  const isRoot = directory !== undefined && Path.resolve(directory) === Path.resolve(root)
  const isGeneric = directory !== undefined && /^(?:index|handler|main)$/.test(Path.basename(Path.resolve(directory)))
  const name = merged.base.name ?? (isRoot ? project : Entry.nameOf(isGeneric ? Path.join(directory, "index") : path))
  if (!Schema.is(FunctionName)(name)) {
    throw new DeclarationError({
      message: `cannot derive a function name from ${path}: set "name" in its function.json`
    })
  }

  const settings = { ...merged.base, name }
  const inputs = [defaults.source.file, ...source === undefined ? [] : [source.file]]
  return {
    name,
    isNameDerived: merged.base.name === undefined && !isRoot,
    path,
    directory: directory ?? Path.dirname(path),
    settings,
    declared: { ...merged, base: settings },
    inputs,
    neighbors,
    project
  }
}

const read = (directory: string): Project => {
  const declaration = readDeclaration(directory)
  const matches = match(declaration)
  const paths = [...new Set([...matches.values()].flat())].sort()
  if (paths.length > ProjectNames.maxFunctions) {
    const problem = `"functions" matches ${paths.length} paths, but the limit is ${ProjectNames.maxFunctions}`
    throw SettingsFile.errorAt(declaration.defaults.source, 0, `${problem}: split the project`)
  }

  const neighbors = neighborsOf(declaration, paths)
  const functions = paths.map((path) => readMember(declaration, path, neighbors))
  for (const [name, [first, second]] of Map.groupBy(functions, ({ name }) => name)) {
    if (first === undefined || second === undefined) continue
    throw new DeclarationError({
      message: `${first.path} and ${second.path} are both named "${name}": set another "name" in a function.json`
    })
  }

  const unmatched = [...matches].flatMap(([glob, found]) => found.length === 0 ? [glob] : [])
  return { name: declaration.name, directory, functions, unmatched, kvBytes: declaration.kvBytes }
}

const attempt = <A>(run: () => A): Effect.Effect<A, DeclarationError> =>
  Effect.try({ try: run, catch: (cause) => new DeclarationError({ message: SystemError.messageOf(cause) }) })

/** Loads the project that `directory` declares. */
export const load = (directory: string): Effect.Effect<Project, DeclarationError> => attempt(() => read(directory))

/** Reads a project's name, without validating its functions. */
export const loadName = (directory: string): Effect.Effect<string, DeclarationError> =>
  attempt(() => readDeclaration(directory).name)

/** Loads the nearest project at or above `path`, if there is one. */
export const find = (path: string): Effect.Effect<Project | undefined, DeclarationError> =>
  attempt(() => {
    const directory = locate(path)
    return directory === undefined ? undefined : read(directory)
  })

/** Loads the function at `path`, if the nearest project, or the one in `root`, lists it. The other functions' files
 * are not validated. */
export const findMember = (path: string, root?: string): Effect.Effect<Member | undefined, DeclarationError> =>
  attempt(() => {
    const directory = root ?? search(path).directory
    if (directory === undefined) return undefined

    const declaration = Result.getOrThrowWith(Result.try(() => readDeclaration(directory)), (cause) => {
      const remedy = `Correct this project file, which may apply to ${path}, or rename it if it is not Shoal's`
      return new DeclarationError({ message: `${SystemError.messageOf(cause)}\n${remedy}` })
    })
    const wanted = [path, settingsDirectoryOf(path) ?? path].map((each) => Path.resolve(each))
    const paths = [...match(declaration).values()].flat()
    const isListed = paths.some((each) => wanted.includes(Path.resolve(each)))
    return isListed ? readMember(declaration, path, neighborsOf(declaration, paths)) : undefined
  })
