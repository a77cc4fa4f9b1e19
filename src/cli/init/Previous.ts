/** Handles the `function.json` that `shoal init --force` replaces. */
import * as Predicate from "effect/Predicate"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as ConfigText from "../../bundler/ConfigText.ts"
import { fileError } from "../../bundler/Diagnostic.ts"
import * as TextFile from "../../os/text/TextFile.ts"

export type Fields = Readonly<Record<string, unknown>>

/** Without these, the next deploy would create another function, or publish more files. */
const lasting = new Set(["name", "domains", "public", "private", "envFile"])

export const read = (directory: string): Fields => {
  const file = Path.join(directory, "function.json")
  const text = TextFile.decode(Fs.readFileSync(file))
  const value = text === undefined ? undefined : ConfigText.parse(file, text)
  if (Predicate.isObject(value)) return value
  throw fileError(file, "is not a JSON object in UTF-8: repair it or delete it")
}

export const keptOf = (fields: Fields): Fields =>
  Object.fromEntries(Object.entries(fields).filter(([name]) => lasting.has(name)))

/** Replaces the file, and keeps the old one under a name that no site publishes. Returns a notice. */
export const replace = (directory: string, text: string): string => {
  const file = Path.join(directory, "function.json")
  const numbers = Fs.readdirSync(directory).map((name) => Number(/^\.function\.json\.(\d+)$/.exec(name)?.[1] ?? 0))
  const copy = Path.join(directory, `.function.json.${numbers.reduce((a, b) => Math.max(a, b)) + 1}`)
  const before = read(directory)
  Fs.copyFileSync(file, copy, Fs.constants.COPYFILE_EXCL)
  TextFile.replaceSync(file, text)

  const after = read(directory)
  const changed = Object.keys(before).filter((name) => JSON.stringify(before[name]) !== JSON.stringify(after[name]))
  const changeNote = changed.length === 0 ? "" : `. These have changed: ${changed.join(", ")}`
  return `the previous settings are in ${copy}${changeNote}`
}
