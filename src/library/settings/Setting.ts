/** The declaration of a setting, and the parsers that several settings share. PURE. */
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as DurationText from "../../os/text/DurationText.ts"

export interface Context {
  /** The flag, variable or file that the text came from. */
  readonly from: string
  /** Whether a cluster key is configured. Without a key, the node can only use loopback addresses. */
  readonly keyed?: boolean
  /** Looks up this machine's address on a network interface or subnet. */
  readonly addressOn?: (place: string) => string | undefined
  /** Reads a small text file, or returns undefined if it is unreadable. */
  readonly textOf?: (path: string) => string | undefined
}

/** Parses a setting's text. The resolver prefixes a failure with its source. Undefined leaves the field unset. */
export type Parser<A, Text = string> = (text: Text, context: Context) => Result.Result<A, string>

export type Row<Config = never> = (Single | Repeatable) & {
  /** The flag and its placeholder. `--data-dir DIR` also declares SHOAL_DATA_DIR and the file key `data-dir`. */
  readonly usage: `--${string} ${string}`
  /** The field of `Config` that receives the value. Default: the row's key. */
  readonly field?: keyof Config & string
  /** Marks a setting that is combined with others into this field. */
  readonly group?: "acme" | "handlers" | "releases"
  /** Formats the value for a replacement node's environment. Without this, the command driver's script must pass the
   * setting itself. The other upgrade drivers copy the original arguments and environment. */
  readonly inherit?: (config: Config) => string | ReadonlyArray<string> | undefined
}

interface Single {
  readonly separator?: undefined
  /** The text to parse if the setting is omitted. */
  readonly default?: string
  readonly parse: Parser<unknown>
}

interface Repeatable {
  /** Makes the flag repeatable, and separates the values in its environment variable. Empty values are ignored. */
  readonly separator: "," | "\n"
  readonly default?: undefined
  readonly parse: Parser<unknown, ReadonlyArray<string>>
}

/** Returns a setting's flag without its dashes, its placeholder and its environment variable. */
export const namesOf = ({ usage }: Pick<Row, "usage">): { flag: string; metavar: string; env: string } => {
  const [flag = "", metavar = ""] = usage.slice("--".length).split(" ")
  return { flag, metavar, env: `SHOAL_${flag.toUpperCase().replaceAll("-", "_")}` }
}

export const dayMs = 86_400_000

/** Parses every value of a repeatable setting. */
export const each = <A>(parse: Parser<A>): Parser<ReadonlyArray<A>, ReadonlyArray<string>> => (texts, context) =>
  Result.all(texts.map((text) => parse(text, context)))

export const oneOf = <const A extends string>(options: ReadonlyArray<A>): Parser<A> => (text) => {
  const found = options.find((option) => option === text)
  return found === undefined ? Result.fail(`"${text}" is not one of ${options.join(", ")}`) : Result.succeed(found)
}

/** Like `oneOf`, but maps each word to a value. */
export const choice = <const A>(values: Readonly<Record<string, A>>): Parser<A | undefined> => (text, context) =>
  Result.map(oneOf(Object.keys(values))(text, context), (word) => values[word])

/** Accepts text that matches `pattern`. The error quotes the text, followed by `problem`. */
export const matching = (pattern: RegExp, problem: string): Parser<string> => (text) =>
  pattern.test(text) ? Result.succeed(text) : Result.fail(`"${text}" ${problem}`)

/** Parses a duration into milliseconds. `limit` describes `maxMs` in the error. */
export const duration = (maxMs: number, limit: string, { allowZero = false } = {}): Parser<number> => (text) => {
  const parsed = DurationText.parse(text === "0" ? "0s" : text, { allowZero })
  return Option.isSome(parsed) && Duration.toMillis(parsed.value) <= maxMs
    ? Result.succeed(Duration.toMillis(parsed.value))
    : Result.fail(`"${text}" must be a duration of ${limit}`)
}

export const path: Parser<string> = (text) =>
  text === "" ? Result.fail("the path must not be empty") : Result.succeed(text)

/** Ends the errors of settings that need a cluster key. */
export const keyAdvice = "create one with `shoal key generate` and pass it with --key-file or SHOAL_KEY"
