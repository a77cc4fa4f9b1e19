/** Tells a project's `shoal.json` from another file with that name, such as a node's `--config` file or the input of a
 * team's own script.
 *
 * A project's file has up to four marks: Shoal's `$schema`, a valid `name`, paths in `functions`, and a setting in
 * `defaults`. One that has defaults to lose therefore keeps two marks despite a mistake. */
import * as Result from "effect/Result"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as FileTree from "../../bundler/FileTree.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as JsonText from "../../os/text/JsonText.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import { FunctionJson } from "./FunctionJson.ts"

export const name = "shoal.json"

export type Kind =
  /** There is no file, or nothing in it suggests a project. */
  | { readonly _tag: "None" }
  /** A project's file, which may have mistakes. */
  | { readonly _tag: "Project" }
  /** A single mark other than the name. It is taken for a project only by a command that refers to one. */
  | { readonly _tag: "Doubtful"; readonly problem: string }
  | { readonly _tag: "Foreign"; readonly problem: string }

type Marks = Readonly<Record<"defaults" | "functions" | "name" | "schema", boolean>>

const functionsField = /^functions?$/i
const defaultsField = /^defaults$/i
const schemaFile = /\bshoal\b.*\/project\.schema\.json/

const marksOfFields = (fields: ReadonlyMap<string, JsonText.Value>): Marks => {
  const has = (pattern: RegExp, test: (field: JsonText.Value) => boolean): boolean =>
    [...fields].some(([key, field]) => pattern.test(key) && test(field))
  const isText = (value: unknown): value is string => typeof value === "string"
  const arePaths = (values: ReadonlyArray<unknown>): boolean => values.length > 0 && values.every(isText)
  const isSetting = (key: string): boolean => Object.hasOwn(FunctionJson.fields, key)

  return {
    schema: has(/^\$schema$/, ({ value }) => isText(value) && schemaFile.test(value)),
    name: has(/^name$/i, ({ value }) => isText(value) && ProjectNames.pattern.test(value)),
    functions: has(functionsField, ({ value }) => arePaths([value].flat())),
    defaults: has(defaultsField, (field) => [...field.fields?.keys() ?? []].some(isSetting))
  }
}

/** Finds the marks in a file that has a syntax error. */
const marksOfText = (text: string): Marks => ({
  schema: schemaFile.test(text),
  name: /\bname\W?\s*:/.test(text),
  functions: /\bfunctions\W?\s*:[\s[]*[^\s[\]{]/.test(text),
  defaults: /\bdefaults\W?\s*:/.test(text)
})

const judge = (marks: Marks, problem: string): Kind => {
  const count = Object.values(marks).filter(Boolean).length
  if (count >= 2) return { _tag: "Project" }
  return { _tag: count === 1 && !marks.name ? "Doubtful" : "Foreign", problem }
}

export const classify = (directory: string): Kind => {
  const file = Path.join(directory, name)
  if (!FileTree.isFile(file)) return { _tag: "None" }

  const bytes = Result.try(() => Fs.readFileSync(file))
  if (Result.isFailure(bytes)) {
    return { _tag: "Foreign", problem: `it cannot be read: ${SystemError.messageOf(bytes.failure)}` }
  }

  // A project file in the wrong encoding must still be recognized, so that reading it fails.
  const text = TextFile.decodeLossy(bytes.success).replaceAll("\0", "")
  const root = JsonText.parse(text, { lenient: true })
  if ("cause" in root) return judge(marksOfText(text), `it is not valid JSON at line ${root.line}`)

  const fields = root.fields ?? new Map<string, JsonText.Value>()
  const marks = marksOfFields(fields)
  const isRelated = [...fields.keys()].some((key) => functionsField.test(key) || defaultsField.test(key))
  if (!isRelated) return marks.schema ? { _tag: "Foreign", problem: `it has no list of "functions"` } : { _tag: "None" }
  return judge(marks, marks.functions ? `it has no "name" of ${ProjectNames.rule}` : `it has no list of "functions"`)
}
