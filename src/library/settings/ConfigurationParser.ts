/** Parses the text of a configuration file. PURE. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as JsonText from "../../os/text/JsonText.ts"
import { nodeSettings, rows } from "./MemberTable.ts"

/** A parsed configuration file, keyed by flag name. */
export interface File {
  readonly path: string
  readonly values: Readonly<Record<string, string | ReadonlyArray<string>>>
}

const flagOf = (name: string): string => name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)

/** Has an entry for each flag. */
const isRepeatable: ReadonlyMap<string, boolean> = new Map([
  ...Object.entries(rows).map(([name, row]) => [flagOf(name), "separator" in row] as const),
  ...nodeSettings.single.map((name) => [flagOf(name), false] as const),
  ...nodeSettings.repeatable.map((name) => [flagOf(name), true] as const)
])

const isValue = Schema.is(Schema.Union([Schema.String, Schema.Array(Schema.String)]))

/** `KeySettings` validates these settings. */
const keySettings = new Set(["key", "key-file"])

/** Returns a number exactly as it is written in the file, so that `"release": 1.10` does not become 1.1. */
const numberAsWritten = (text: string, { at, value }: JsonText.Value): string => {
  const written = /^[^:]*:\s*([\w.+-]+)/.exec(text.slice(at))?.[1]
  return written !== undefined && Number(written) === value ? written : String(value)
}

/** Parses a configuration file: a JSON object keyed by flag name, with arrays for repeatable flags. */
export const parse = (path: string, text: string): Result.Result<File, string> => {
  // Parse leniently only if the text is not valid JSON. Valid JSON may repeat a key, but lenient mode rejects that.
  const root = JsonText.parse(text, { lenient: JsonText.mistake(text) !== undefined })
  if ("cause" in root) return Result.fail(`${path}, line ${root.line}: ${root.cause}`)
  if (root.fields === undefined) {
    return Result.fail(
      `${path}: expected a JSON object of settings, such as { "bind": "127.0.0.1:7946", "join": ["127.0.0.1:7947"] }`
    )
  }
  const values: Record<string, string | ReadonlyArray<string>> = {}
  for (const [name, field] of root.fields) {
    const value = typeof field.value === "number" ? numberAsWritten(text, field) : field.value
    if (!isValue(value)) {
      return Result.fail(`${path}: the value of "${name}" must be a string, a number or an array of strings`)
    }
    values[name] = value
    if (keySettings.has(name)) continue
    if (!isRepeatable.has(name)) return Result.fail(`${path}: unknown setting "${name}"`)
    if (typeof value !== "string" && isRepeatable.get(name) === false) {
      return Result.fail(`${path}: ${name} takes one value`)
    }
  }
  return Result.succeed({ path, values })
}
