/** Parses the flags that set function options, and applies them to the fields of `function.json`. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as Str from "effect/String"
import * as DurationText from "../../os/text/DurationText.ts"
import { UsageError } from "../Failure.ts"

type Tree = Readonly<Record<string, unknown>>
type Parsed<A> = Effect.Effect<A, UsageError>

/** Validates a flag's value, naming the flag in the error. */
export const decodeFlag = <A, I>(flag: string, schema: Schema.Codec<A, I>, value: unknown): Parsed<A> =>
  Effect.mapError(
    Schema.decodeUnknownEffect(schema)(value),
    ({ message }) => new UsageError({ message: `--${flag}: ${message.split("\n", 1)[0]}` })
  )

/** Parses a duration flag into milliseconds. */
export const decodeMs = <A>(flag: string, text: string, schema: Schema.Codec<A>): Parsed<A> =>
  Option.match(DurationText.parse(text === "0" ? "0s" : text, { allowZero: true }), {
    onNone: () =>
      Effect.fail(new UsageError({ message: `--${flag}: "${text}" is not a duration; use a value such as 30s or 5m` })),
    onSome: (duration) => decodeFlag(flag, schema, Duration.toMillis(duration))
  })

/** Converts a key of `OptionFlags.flags` to the flag's name. */
export const flagName = (key: string): string => Str.snakeToKebab(Str.camelToSnake(key))

const applyFlag = (name: string, ast: SchemaAST.AST, flags: Tree, value: unknown): Parsed<unknown> => {
  if (SchemaAST.isObjects(ast)) return applyFlags(ast, flags, Predicate.isObject(value) ? value : {})
  const { flag: key = "", normalize } = ast.context?.annotations ?? {}
  const flag = flagName(String(key))
  const given = flags[String(key)]
  const schema = Schema.make<Schema.Codec<unknown>>(ast)
  if (SchemaAST.isArrays(ast)) {
    const added = [given ?? []].flat().map((text) => Predicate.isFunction(normalize) ? normalize(text) : text)
    return decodeFlag(flag, schema, [...new Set([value ?? [], added].flat().map(String))].sort())
  }
  if (typeof given !== "string") return Effect.succeed(given === true || value)
  if (name.endsWith("Ms")) return decodeMs(flag, given, schema)
  return decodeFlag(flag, schema, SchemaAST.isNumber(ast) ? Number(given) : given)
}

/** Overrides the fields of a struct with the flags that their annotations name. A field whose name ends in `Ms` takes a
 * duration, and a repeatable flag adds to a sorted set of strings. Omits empty values, and `false` unless the default
 * is `true`, so that equivalent settings produce the same version ID. */
export const applyFlags = (struct: SchemaAST.Objects, flags: Tree, file: Tree): Parsed<Tree> =>
  Effect.gen(function*() {
    const result: Record<string, unknown> = {}
    for (const { name, type } of struct.propertySignatures) {
      const value = yield* applyFlag(String(name), type, flags, file[String(name)])
      const isEmpty = Predicate.isObjectOrArray(value) && Object.keys(value).length === 0
      const isOff = value === false && type.context?.annotations?.["default"] !== true
      if (value !== undefined && !isOff && !isEmpty) result[String(name)] = value
    }
    return result
  })
