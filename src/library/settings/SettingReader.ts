/** Reads a table of settings from flags, SHOAL_* variables and the configuration file, in that order of precedence.
 * Errors say where the invalid value came from. PURE. */
import * as Record from "effect/Record"
import * as Result from "effect/Result"
import type { File } from "./ConfigurationParser.ts"
import { type Context, namesOf, type Row } from "./Setting.ts"

export interface Sources<Key extends string> {
  /** An omitted flag is undefined, or an empty array if it is repeatable. */
  readonly flags: { readonly [K in Key]?: string | ReadonlyArray<string> | undefined }
  readonly env: Readonly<Record<string, string | undefined>>
  readonly file?: File | undefined
}

export interface Input<Key extends string> extends Sources<Key>, Omit<Context, "from"> {}

type Table = Readonly<Record<string, Row>>

/** A setting's parsed value. It may be undefined unless the row has a default. */
type Value<R extends Row> =
  | Result.Result.Success<ReturnType<R["parse"]>>
  | (R extends { default: string } ? never : undefined)

/** The values of all ungrouped settings, by field. */
export type Fields<Rows extends Table> = {
  readonly [
    K in keyof Rows as Rows[K] extends { group: string } ? never : Rows[K] extends { field: infer F extends string } ? F
    : K
  ]: Value<Rows[K]>
}

export interface Reader<Key extends string, Rows extends Readonly<Record<Key, Row>>> {
  /** Returns a setting's texts from the source with the highest precedence, and that source's name for errors. */
  readonly lookUp: (
    input: Sources<Key>,
    key: Key
  ) => { readonly texts: ReadonlyArray<string>; readonly from: string } | undefined
  /** Whether a setting was set explicitly by a flag, a variable or the file. */
  readonly isGiven: (input: Sources<Key>, key: Key) => boolean
  /** Returns the name of the source that sets the first of these settings. */
  readonly sourceOf: (input: Sources<Key>, ...keys: ReadonlyArray<Key>) => string | undefined
  readonly keysOf: (group: Row["group"]) => ReadonlyArray<Key>
  readonly nonEmptyTexts: (input: Sources<Key>, key: Key) => ReadonlyArray<string>
  /** Parses one setting, or its default. */
  readonly read: <K extends Key>(input: Input<Key>, key: K) => Result.Result<Value<Rows[K]>, string>
  readonly readFields: (input: Input<Key>) => Result.Result<Fields<Rows>, string>
}

export const make = <Key extends string, Rows extends Readonly<Record<Key, Row>>>(
  rows: Rows & Readonly<Record<Key, Row>>
): Reader<Key, Rows> => {
  const reader: Reader<Key, Rows> = {
    lookUp: ({ env, file, flags }, key) => {
      const row: Row = rows[key]
      const { env: name, flag } = namesOf(row)
      const variable = env[name] || undefined
      const given: string | ReadonlyArray<string> | undefined = flags[key]
      const found = [
        { value: given, from: `--${flag}` },
        { value: row.separator === undefined ? variable : variable?.split(row.separator), from: name },
        { value: file?.values[flag], from: `${file?.path}: ${flag}` }
      ].map(({ from, value = [] }) => ({ texts: [value].flat().map((text) => text.trim()), from }))
      return found.find(({ texts }) => texts.length > 0)
    },
    isGiven: (input, key) => reader.lookUp(input, key) !== undefined,
    sourceOf: (input, ...keys) =>
      keys.map((key) => reader.lookUp(input, key)).find((given) => given !== undefined)?.from,
    keysOf: (group) => Record.toEntries<Key, Row>(rows).flatMap(([key, row]) => row.group === group ? [key] : []),
    nonEmptyTexts: (input, key) => reader.lookUp(input, key)?.texts.filter((text) => text !== "") ?? [],
    read: <K extends Key>(input: Input<Key>, key: K) => {
      const row: Row = rows[key]
      const { from, texts } = reader.lookUp(input, key) ?? { from: `--${namesOf(row).flag}`, texts: [] }
      const context = { ...input, from }
      let parsed: Result.Result<unknown, string> = Result.succeed(undefined)
      if (row.separator === undefined) {
        const text = texts.at(-1) ?? row.default
        if (text !== undefined) parsed = row.parse(text, context)
      } else {
        const values = reader.nonEmptyTexts(input, key)
        if (values.length > 0) parsed = row.parse(values, context)
      }
      return Result.mapError(parsed, (why) => `${from}: ${why}`) as Result.Result<Value<Rows[K]>, string>
    },
    readFields: (input) =>
      Result.gen(function*() {
        const fields: Record<string, unknown> = {}
        for (const key of reader.keysOf(undefined)) {
          const row: Row = rows[key]
          const value = yield* reader.read(input, key)
          if (value !== undefined) fields[row.field ?? key] = value
        }
        return fields as Fields<Rows>
      })
  }
  return reader
}
