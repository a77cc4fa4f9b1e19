/** Reads secret references from `--secret` and `function.json`. */
import * as Effect from "effect/Effect"
import { isName, nameRule, Secrets } from "../../contract/options/Secrets.ts"
import type * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import { UsageError } from "../Failure.ts"
import * as DeployOption from "./DeployOption.ts"
import type * as OptionFlags from "./OptionFlags.ts"

/** Parses `NAME` or `VARIABLE=@NAME`. The error does not echo the input, because the user may have passed the secret's
 * value by mistake. */
const parse = (source: string) => (text: string): Effect.Effect<readonly [string, string], UsageError> => {
  const [variable = "", name = variable, ...rest] = text.split("=@")
  return isName(variable) && isName(name) && rest.length === 0 ? Effect.succeed([variable, name]) : Effect.fail(
    new UsageError({
      message:
        `${source}: expected NAME or VARIABLE=@NAME, where each name consists of ${nameRule}; to store a value, run \`shoal secret set NAME\``
    })
  )
}

export const resolve = Effect.fnUntraced(function*(flags: OptionFlags.Values, file: FunctionJson.Decoded) {
  const references = [
    ...yield* Effect.forEach(file.secrets ?? [], parse(`"secrets" in function.json`)),
    ...yield* Effect.forEach(flags.secret ?? [], parse("--secret"))
  ]
  if (references.length === 0) return {}
  return { secrets: yield* DeployOption.decodeFlag("secret", Secrets, Object.fromEntries(references)) }
})
