/** `--keep-prefix` and the `keepPrefix` field in `function.json`. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as DeployOption from "./DeployOption.ts"

export const option: DeployOption.DeployOption = DeployOption.make({
  fields: { keepPrefix: Schema.Boolean },
  resolve: (flags, file) => Effect.succeed(flags.keepPrefix || file.keepPrefix ? { keepPrefix: true } : {})
})
