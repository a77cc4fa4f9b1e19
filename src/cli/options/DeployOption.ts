/** Defines how a feature derives function options from flags and `function.json`. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { Options } from "../../functions/options/Options.ts"
import { type CommandError, UsageError } from "../Failure.ts"
import type * as OptionFlags from "./OptionFlags.ts"

type Fields = Readonly<Record<string, Schema.Codec<unknown, unknown>>>

export interface DeployOption<F extends Fields = Fields> {
  /** The feature's top-level fields in `function.json`. Each one may be omitted from the file. */
  readonly fields: F
  /** Returns the options to set, or `{}` if the feature is not in use. Flags take precedence over the file. */
  resolve(
    flags: OptionFlags.Values,
    file: { readonly [Name in keyof F]?: F[Name]["Type"] }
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
