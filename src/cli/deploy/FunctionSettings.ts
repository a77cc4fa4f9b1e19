/** Reads and validates the `function.json` in a function's directory. Flags passed to `shoal deploy` override it.
 *
 * Comments and trailing commas are allowed. Errors give the line and column, and suggest the closest match for an
 * unknown field. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { existsSync } from "node:fs"
import { readFile, stat } from "node:fs/promises"
import { basename, dirname, join, resolve } from "node:path"
import * as JsonText from "../../os/JsonText.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/TextFile.ts"
import type * as Bundler from "../../platform/bundler/Bundler.ts"
import * as Procfile from "../../platform/bundler/Procfile.ts"
import * as Manifest from "../../platform/functions/Manifest.ts"
import { CommandError } from "../Failure.ts"
import * as FunctionJson from "../options/FunctionJson.ts"
import * as EnvFile from "./EnvFile.ts"
import * as Environments from "./Environments.ts"

export { Runtime } from "../options/FunctionJson.ts"

export interface Settings {
  readonly name?: string
  /** The file or directory to bundle. */
  readonly path: string
  readonly env: Readonly<Record<string, string>>
  readonly limits: Readonly<Manifest.PartialLimits>
  readonly external: ReadonlyArray<string>
  readonly files: ReadonlyArray<string>
  /** Further settings for the bundler. */
  readonly build?: Bundler.Options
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

/** A validation error. `at` is the index in the file's text where the problem was found. */
class ValidationError {
  readonly at: number
  readonly message: string
  constructor(at: number, message: string) {
    this.at = at
    this.message = message
  }
}

/** Computes the case-insensitive Levenshtein distance. */
const distance = (a: string, b: string): number => {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i)
  for (let i = 1; i <= a.length; i++) {
    const next = [i]
    for (let j = 1; j <= b.length; j++) {
      const same = a[i - 1]?.toLowerCase() === b[j - 1]?.toLowerCase() ? 0 : 1
      next.push(Math.min((row[j] ?? 0) + 1, (next[j - 1] ?? 0) + 1, (row[j - 1] ?? 0) + same))
    }
    row = next
  }
  return row[b.length] ?? 0
}

const checkNames = ({ fields }: JsonText.Value, known: ReadonlyArray<string>): void => {
  for (const [name, { at }] of fields ?? []) {
    if (known.includes(name)) continue
    const nearest = [...known].sort((a, b) => distance(name, a) - distance(name, b))[0] ?? ""
    const guess = distance(name, nearest) <= Math.max(2, (name.length - 1) / 2)
      ? `did you mean "${nearest}"?`
      : `expected one of ${known.join(", ")}`
    throw new ValidationError(at, `unknown field "${name}": ${guess}`)
  }
}

const schemas: Readonly<Record<string, Schema.Codec<unknown, unknown>>> = FunctionJson.Decoded.fields

/** Converts numbers and booleans to strings, as in `"env": { "WORKERS": 4 }`. */
const toVariables = (values: NonNullable<JsonText.Value["fields"]>): Record<string, unknown> =>
  Object.fromEntries([...values].map(([name, { value }]) => [
    name,
    typeof value === "number" || typeof value === "boolean" ? String(value) : value
  ]))

const check = (root: JsonText.Value, known = Object.keys(schemas)): FunctionJson.Decoded => {
  if (root.fields === undefined) {
    throw new ValidationError(root.at, "expected an object: { \"name\": ... }")
  }
  checkNames(root, known)
  const limits = root.fields.get("limits")
  if (limits !== undefined) checkNames(limits, Object.keys(Manifest.PartialLimits.fields))
  const decoded: Record<string, unknown> = {}
  for (const [name, { at, fields: inner, value }] of root.fields) {
    const input = name === "env" && inner !== undefined
      ? toVariables(inner)
      : name === "volumes"
      ? [value].flat().map((path) => typeof path === "string" ? FunctionJson.normalizePath(path) : path)
      : value
    const result = Schema.decodeUnknownResult(schemas[name] ?? Schema.Never)(input, { onExcessProperty: "error" })
    if (Result.isSuccess(result)) {
      decoded[name] = result.success
      continue
    }
    const [cause = ""] = result.failure.message.split("\n")
    const entry = name === "routes" ? /at (\[\d+\])(?:\["(.*?)"\])?/.exec(result.failure.message) : null
    if (entry !== null) throw new ValidationError(at, `"routes${entry[1]}${entry[2] ? `.${entry[2]}` : ""}": ${cause}`)
    const place = [...inner ?? []].find(([key]) => result.failure.message.includes(`["${key}"]`))
    throw new ValidationError(place?.[1].at ?? at, `"${place === undefined ? name : `${name}.${place[0]}`}": ${cause}`)
  }
  return decoded
}

const overridable = Object.keys(schemas).filter((name) => name !== "$schema" && name !== "environments")

/** Validates the file, and returns its fields for an environment. */
const select = (root: JsonText.Value, environment: string | undefined): Environments.Selection => {
  const base = check(root)
  const declared = root.fields?.get("environments")
  const all = new Map([...declared?.fields ?? []].map(([name, value]) => [name, check(value, overridable)]))
  const selection = Environments.select(base, all, environment)
  if (typeof selection === "string") throw new ValidationError((declared ?? root).at, selection)
  const { blocked, main, routes } = selection.fields
  const at = (name: string): number => (root.fields?.get(name) ?? declared ?? root).at
  if (routes !== undefined && main !== undefined) {
    throw new ValidationError(at("main"), `"main" cannot be combined with "routes": add a route with the path "/*"`)
  }
  if (blocked === undefined) return selection
  throw new ValidationError(
    at("blocked"),
    `blocks this deploy: ${blocked}. Once that is resolved or does not matter, remove "blocked"`
  )
}

const list = (value: string | ReadonlyArray<string> = []): ReadonlyArray<string> =>
  typeof value === "string" ? [value] : value

/** Returns the directory to read `function.json` from. This is `path` if it is a directory, or its parent if it is a
 * file named index, handler or main. Any other file has no `function.json`. */
export const findDirectory = (path: string): Promise<string | undefined> =>
  stat(path).then(
    (found) =>
      found.isDirectory() ? path : /^(index|handler|main)\.[^.]+$/.test(basename(path)) ? dirname(path) : undefined,
    () => undefined
  )

const readProcfile = (directory: string): Pick<Settings, "inputs" | "notices" | "procfile"> => {
  const file = join(directory, "Procfile")
  if (!existsSync(file)) return { inputs: [], notices: [], procfile: new Map() }
  const text = TextFile.readSync(file)
  const { commands, ignoredLines } = Procfile.parse(text ?? "")
  const notices = text === undefined
    ? [`${file} was ignored because it is not a UTF-8 text file of at most 64 KiB`]
    : ignoredLines.slice(0, 5).map((line) => `${file}:${line} was ignored: expected TYPE: COMMAND`)
  return { inputs: [file], notices, procfile: commands }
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

/** Reads a function's settings, or returns the defaults if it has no `function.json`. */
export const read = Effect.fn("FunctionSettings.read")(function*(path: string, environment?: string) {
  const defaults: Settings = { path, env: {}, limits: {}, external: [], files: [], fields: {}, ...readProcfile(path) }
  const directory = yield* Effect.promise(() => findDirectory(path))
  const failed = (message: string) => new CommandError({ message, reason: "not-bundled" })
  if (environment !== undefined && (directory === undefined || !existsSync(join(directory, "function.json")))) {
    return yield* failed(`--environment: ${path} has no function.json to declare "environments" in`)
  }
  if (directory === undefined) {
    const ignored = join(dirname(path), "function.json")
    return existsSync(ignored) ? { ...defaults, ignored } : defaults
  }
  const file = join(directory, "function.json")
  const bytes = yield* Effect.tryPromise({
    try: () =>
      readFile(file).catch((cause: NodeJS.ErrnoException) =>
        cause.code === "ENOENT" ? undefined : Promise.reject(cause)
      ),
    catch: (cause) => failed(`${file} cannot be read: ${SystemError.messageOf(cause)}`)
  })
  if (bytes === undefined) return { ...defaults, notices: [...describeOuterLists(directory), ...defaults.notices] }
  const text = TextFile.decode(bytes)
  if (text === undefined) return yield* failed(`${file} is not UTF-8 text: save it as UTF-8`)
  const invalid = ({ cause, column, line }: JsonText.Mistake) => failed(`${file}:${line}:${column} ${cause}`)
  const root = JsonText.parse(text, { lenient: true })
  if ("cause" in root) return yield* invalid(root)
  const { fields: found, notices } = yield* Effect.try({
    try: () => select(root, environment),
    catch: (cause) =>
      cause instanceof ValidationError
        ? invalid({ ...JsonText.locate(text, cause.at), cause: cause.message })
        : failed(`${file}: ${String(cause)}`)
  })
  const envFiles = list(found.envFile).map((name) => resolve(directory, name))
  const variables = yield* Effect.forEach(envFiles, EnvFile.read)
  const isExclusion = (pattern: string): boolean => pattern.startsWith("!") && !existsSync(join(directory, pattern))
  const files = list(found.files).filter((name) => !isExclusion(name)).map((name) => resolve(directory, name))
  const excluded = list(found.files).filter(isExclusion).map((name) => resolve(directory, name.slice(1)))
  const staticDirectory = found.static && resolve(directory, found.static)
  const settings: Settings = {
    ...defaults,
    ...(found.name === undefined ? {} : { name: found.name }),
    path: found.main === undefined || directory !== path ? path : join(directory, found.main),
    env: Object.assign({}, ...variables, found.env),
    limits: found.limits ?? {},
    external: list(found.external).map((name) => name.trim()),
    files,
    build: {
      runtime: found.runtime,
      command: found.command,
      directory,
      excluded,
      envFiles,
      staticDirectory,
      visibility: visibilityOf(found)
    },
    spa: found.spa,
    fields: found,
    notices: [...notices, ...defaults.notices],
    inputs: [file, ...envFiles, ...defaults.inputs]
  }
  return settings
})
