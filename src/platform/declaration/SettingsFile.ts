/** Reads and validates the settings in a `function.json`, or in the `defaults` of a `shoal.json`.
 *
 * Comments and trailing commas are allowed. The functions throw `DeclarationError`. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Fs from "node:fs"
import * as Manifest from "../../contract/Manifest.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as JsonText from "../../os/text/JsonText.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as Declared from "../../sdk/workflow/plain/Declared.ts"
import * as Environments from "./Environments.ts"
import * as FunctionJson from "./FunctionJson.ts"

/** A settings file is unreadable or invalid. The message gives the file, line and column. Nothing has changed. */
export class DeclarationError extends Schema.TaggedError<DeclarationError>()("DeclarationError", {
  message: Schema.String
}) {}

export interface Source {
  readonly file: string
  readonly text: string
}

/** The settings in one file. A field that is present but undefined removes a project's default. */
export interface SettingsFile {
  readonly source: Source
  readonly root: JsonText.Value
  readonly base: FunctionJson.Decoded
  readonly environments: ReadonlyMap<string, FunctionJson.Decoded>
}

interface Rules {
  readonly known: ReadonlyArray<string>
  readonly allowsNull: boolean
}

/** `at` is an index in the file's text. */
export const errorAt = ({ file, text }: Source, at: number, problem: string): DeclarationError => {
  const { column, line } = JsonText.locate(text, at)
  return new DeclarationError({ message: `${file}:${line}:${column} ${problem}` })
}

/** Returns undefined if the file does not exist. */
export const read = (file: string): Source | undefined => {
  const bytes = Result.try(() => Fs.readFileSync(file))
  if (Result.isFailure(bytes)) {
    if (SystemError.codeOf(bytes.failure) === "ENOENT") return undefined
    throw new DeclarationError({ message: `${file} cannot be read: ${SystemError.messageOf(bytes.failure)}` })
  }

  const text = TextFile.decode(bytes.success)
  if (text === undefined) throw new DeclarationError({ message: `${file} is not UTF-8 text: save it as UTF-8` })
  return { file, text }
}

export const parse = ({ file, text }: Source): JsonText.Value => {
  const root = JsonText.parse(text, { lenient: true })
  if ("cause" in root) throw new DeclarationError({ message: `${file}:${root.line}:${root.column} ${root.cause}` })
  return root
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

/** Rejects an unknown field, and suggests the closest match. */
export const checkNames = (source: Source, { fields }: JsonText.Value, known: ReadonlyArray<string>): void => {
  for (const [name, { at }] of fields ?? []) {
    if (known.includes(name)) continue
    const nearest = [...known].sort((a, b) => distance(name, a) - distance(name, b))[0] ?? ""
    const guess = distance(name, nearest) <= Math.max(2, (name.length - 1) / 2)
      ? `did you mean "${nearest}"?`
      : `expected one of ${known.join(", ")}`
    throw errorAt(source, at, `unknown field "${name}": ${guess}`)
  }
}

const schemas: Readonly<Record<string, Schema.Codec<unknown, unknown>>> = FunctionJson.Decoded.fields

/** Converts numbers and booleans to strings, as in `"env": { "WORKERS": 4 }`. */
const toVariables = (values: NonNullable<JsonText.Value["fields"]>): Record<string, unknown> =>
  Object.fromEntries([...values].map(([name, { value }]) => [
    name,
    typeof value === "number" || typeof value === "boolean" ? String(value) : value
  ]))

/** Fields that `shoal init` has written, and whose behavior is now the only one. */
const obsolete = ["emulation", "guardRoutes"]

const check = (source: Source, root: JsonText.Value, { known, allowsNull }: Rules): FunctionJson.Decoded => {
  if (root.fields === undefined) {
    throw errorAt(source, root.at, "expected an object: { \"name\": ... }")
  }
  const fields = new Map([...root.fields].filter(([name]) => !obsolete.includes(name)))
  checkNames(source, { ...root, fields }, known)
  const limits = root.fields.get("limits")
  if (limits !== undefined) checkNames(source, limits, Object.keys(Manifest.PartialLimits.fields))
  const decoded: Record<string, unknown> = {}
  for (const [name, { at, fields: inner, value }] of fields) {
    if (value === null && allowsNull) {
      decoded[name] = undefined
      continue
    }

    const input = name === "env" && inner !== undefined
      ? toVariables(inner)
      : name === "volumes" || name === "disposable"
      ? [value].flat().map((path) => typeof path === "string" ? FunctionJson.normalizePath(path) : path)
      : value
    const result = Schema.decodeUnknownResult(schemas[name] ?? Schema.Never)(input, { onExcessProperty: "error" })
    if (Result.isSuccess(result)) {
      decoded[name] = result.success
      continue
    }
    const [cause = ""] = result.failure.message.split("\n")
    const entry = name === "routes" ? /at (\[\d+\])(?:\["(.*?)"\])?/.exec(result.failure.message) : null
    if (entry !== null) throw errorAt(source, at, `"routes${entry[1]}${entry[2] ? `.${entry[2]}` : ""}": ${cause}`)
    const place = [...inner ?? []].find(([key]) => result.failure.message.includes(`["${key}"]`))
    throw errorAt(source, place?.[1].at ?? at, `"${place === undefined ? name : `${name}.${place[0]}`}": ${cause}`)
  }
  return decoded
}

const overridable = Object.keys(schemas).filter((name) => name !== "$schema" && name !== "environments")

/** Validates settings and their environments. Only a project has defaults for `null` to remove. */
export const decode = (source: Source, root: JsonText.Value, allowsNull: boolean): SettingsFile => {
  const base = check(source, root, { known: Object.keys(schemas), allowsNull })
  const declared = [...root.fields?.get("environments")?.fields ?? []]
  const rules = { known: overridable, allowsNull }
  const environments = new Map(declared.map(([name, value]) => [name, check(source, value, rules)]))
  return { source, root, base, environments }
}

const override = (defaults: FunctionJson.Decoded = {}, own: FunctionJson.Decoded = {}): FunctionJson.Decoded => ({
  ...defaults,
  ...own,
  ...own.env && { env: { ...defaults.env, ...own.env } },
  ...own.limits && { limits: { ...defaults.limits, ...own.limits } }
})

/** Applies a function's own file to a project's defaults. Only variables and limits are merged one by one. */
export const merge = (defaults: SettingsFile, own: SettingsFile): SettingsFile => {
  const names = [...defaults.environments.keys(), ...own.environments.keys()]
  const environments = new Map(
    names.map((name) => [name, override(defaults.environments.get(name), own.environments.get(name))])
  )
  return { ...own, base: override(defaults.base, own.base), environments }
}

/** Returns the fields to deploy for an environment. */
export const select = (
  { base, environments, root, source }: SettingsFile,
  environment: string | undefined
): Environments.Selection => {
  const at = (name: string): number => (root.fields?.get(name) ?? root.fields?.get("environments") ?? root).at
  const selection = Environments.select(base, environments, environment)
  if (typeof selection === "string") throw errorAt(source, at("environments"), selection)

  const { blocked, main, routes } = selection.fields
  if (routes !== undefined && main !== undefined) {
    throw errorAt(source, at("main"), `"main" cannot be combined with "routes": add a route with the path "/*"`)
  }
  const { env, kv, queues, sql, workflows } = selection.fields
  const others = { ...env, ...FunctionJson.bindingsOf(kv), ...workflows, ...queues?.producers }
  const taken = Object.keys(FunctionJson.bindingsOf(sql)).find((name) => Object.hasOwn(others, name))
  if (taken !== undefined) {
    throw errorAt(source, at("sql"), `${taken} is also a variable or another binding: rename one`)
  }

  const problem = Declared.findProblem(selection.fields, FunctionJson.bindingsOf(kv))
  if (problem !== undefined) throw errorAt(source, at(problem.includes("queue") ? "queues" : "workflows"), problem)
  if (blocked === undefined) return selection
  throw errorAt(
    source,
    at("blocked"),
    `blocks this deploy: ${blocked}. ` +
      `Check access in a handler, or list the protected files under "private". Then remove "blocked"`
  )
}
