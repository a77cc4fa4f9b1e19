/** Reads other platforms' configuration files, whose values may have any shape. */
import * as Predicate from "effect/Predicate"
import * as Fs from "node:fs"
import * as Yaml from "yaml"
import * as ConfigText from "../../bundler/ConfigText.ts"
import { fileError } from "../../bundler/Diagnostic.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as TextFile from "../../os/text/TextFile.ts"

export type Table = Readonly<Record<string, unknown>>

const maxBytes = 2 ** 20

export const table = (value: unknown): Table => Predicate.isObject(value) ? value : {}

/** A single value counts as a list of one. */
export const list = (value: unknown): ReadonlyArray<unknown> =>
  value === undefined || value === null ? [] : [value].flat()

export const text = (value: unknown): string | undefined =>
  typeof value === "string" ? value : typeof value === "number" || typeof value === "boolean" ? `${value}` : undefined

export const texts = (value: unknown): ReadonlyArray<string> => list(value).flatMap((each) => text(each) ?? [])

export const at = (value: unknown, ...keys: ReadonlyArray<string>): unknown =>
  keys.reduce((inner, key) => Object.hasOwn(table(inner), key) ? table(inner)[key] : undefined, value)

export const entries = (value: unknown): ReadonlyArray<readonly [string, unknown]> => Object.entries(table(value))

/** Whether a setting is present and is not turned off or empty. */
export const isSet = (value: unknown): boolean =>
  Boolean(value) && (typeof value !== "object" || Object.keys(value ?? {}).length > 0)

const seconds: Table = { ms: 0.001, s: 1, m: 60, h: 3600 }

/** Parses a number of seconds, or a duration such as `1m30s`. Returns NaN for anything else. */
export const toMillis = (text = ""): number =>
  /^(?:\d+(?:\.\d+)?(?:ms|s|m|h))+$|^\d+$/.test(text)
    ? 1000 *
      [...text.matchAll(/([\d.]+)([a-z]*)/g)].reduce(
        (sum, [, count, unit]) => sum + Number(count) * Number(seconds[unit || "s"]),
        0
      )
    : NaN

/** Parses a size such as `512`, `256Mi` or `2GB`. Returns NaN for anything else. */
export const toMegabytes = (text = ""): number => {
  const [, count, unit = "m"] = /^(\d+(?:\.\d+)?) ?(?:([kmg])i?b?)?$/i.exec(text) ?? []
  return Number(count) * 1024 ** ("kmg".indexOf(unit.toLowerCase()) - 1)
}

/** Turns CloudFormation's short forms, such as `!Ref Name`, into their long forms. */
const tags = "Ref Sub GetAtt Join If Equals Not And Or Select Split FindInMap ImportValue Base64 Cidr GetAZs Condition"
  .split(" ").flatMap((name): Yaml.Tags => {
    const tag = `!${name}`
    const key = name === "Ref" || name === "Condition" ? name : `Fn::${name}`
    const wrap = (value: unknown): Yaml.YAMLMap => {
      const map = new Yaml.YAMLMap()
      map.set(key, value)
      return map
    }
    return [
      { tag, resolve: (value: string) => ({ [key]: value }) },
      { tag, collection: "seq", resolve: wrap },
      { tag, collection: "map", resolve: wrap }
    ]
  })

const variableTables = /^(?:environment|params|Variables|Parameters|Mappings)$/

/** A variable is text, so one such as `01234` or `1.10` stays as it is written. */
const parseYaml = (source: string): unknown => {
  const document = Yaml.parseDocument(source, { customTags: tags, merge: true, uniqueKeys: false, logLevel: "error" })
  if (document.errors[0] !== undefined) throw document.errors[0]
  Yaml.visit(document, {
    Scalar: (_, node, around) => {
      if (typeof node.value !== "number" || String(node.value) === node.source) return
      if (around.some((outer) => Yaml.isPair(outer) && variableTables.test(String(outer.key)))) node.value = node.source
    }
  })
  return document.toJS()
}

export const readText = (file: string): string => {
  if (Fs.statSync(file).size > maxBytes) throw fileError(file, "is larger than 1 MiB")
  const source = TextFile.decode(FileTree.read(file))
  if (source === undefined || source.includes("\0")) throw fileError(file, "is not UTF-8 text: save it as UTF-8")
  return source
}

/** Reads a file that may mention a setting, whatever its encoding. */
export const readLoosely = (file: string): string => TextFile.decodeLossy(FileTree.read(file))

/** Parses JSON with comments, TOML or YAML. Errors name the file and the line. */
export const parse = (file: string): unknown => {
  const source = readText(file)
  if (/\.(?:jsonc?|toml)$/.test(file)) return ConfigText.parse(file, source)
  try {
    return parseYaml(source.replace(/\r\n?/g, "\n"))
  } catch (cause) {
    const [message = ""] = (cause instanceof Error ? cause.message : String(cause)).split("\n")
    throw fileError(file, `cannot be parsed: ${message.replace(/:$/, "")}`)
  }
}

export const read = (file: string): Table => {
  const value = parse(file) ?? {}
  if (Predicate.isObject(value)) return value
  throw fileError(file, "cannot be used: expected settings with names and values")
}
