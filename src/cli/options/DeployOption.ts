/** Defines how a feature derives function options from flags and `function.json`. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Procfile } from "../../bundler/Procfile.ts"
import type { Options } from "../../functions/options/Options.ts"
import * as DurationText from "../../os/DurationText.ts"
import { type CommandError, UsageError } from "../Failure.ts"
import type * as OptionFlags from "./OptionFlags.ts"

type Fields = Readonly<Record<string, Schema.Codec<unknown, unknown>>>

export interface DeployOption<F extends Fields = Fields> {
  /** The feature's top-level fields in `function.json`. Each one may be omitted from the file. */
  readonly fields: F
  /** Returns the options to set, or `{}` if the feature is not in use. Flags take precedence over the file. */
  resolve(
    flags: OptionFlags.Values,
    file: { readonly [Name in keyof F]?: F[Name]["Type"] },
    procfile?: Procfile
  ): Effect.Effect<Options, UsageError | CommandError>
}

export const make = <F extends Fields>(option: DeployOption<F>): DeployOption<F> => option

/** Validates a flag's value, naming the flag in the error. */
export const decodeFlag = <A, I>(
  flag: string,
  schema: Schema.Codec<A, I>,
  value: unknown
): Effect.Effect<A, UsageError> =>
  Effect.mapError(
    Schema.decodeUnknownEffect(schema)(value),
    ({ message }) => new UsageError({ message: `--${flag}: ${message.split("\n", 1)[0]}` })
  )

/** Parses a duration flag into milliseconds. */
export const decodeMs = (flag: string, text: string, schema: Schema.Codec<number>): Effect.Effect<number, UsageError> =>
  Option.match(DurationText.parse(text, { allowZero: true }), {
    onNone: () =>
      Effect.fail(new UsageError({ message: `--${flag}: "${text}" is not a duration; use a value such as 30s or 5m` })),
    onSome: (duration) => decodeFlag(flag, schema, Duration.toMillis(duration))
  })
