/** Converts file system and process errors to `InfrastructureError`. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SystemError from "../../../os/SystemError.ts"
import { InfrastructureError } from "../Infrastructure.ts"

export const refuse = (message: string) => new InfrastructureError({ reason: "refused", message })

const isRefusal = Schema.is(InfrastructureError)

/** Runs an async operation. If it fails with a file system error, the message includes `path`. */
export const attempt = <A>(
  run: (signal: AbortSignal) => Promise<A>,
  path = ""
): Effect.Effect<A, InfrastructureError> =>
  Effect.tryPromise({
    try: run,
    catch: (cause) => isRefusal(cause) ? cause : refuse(SystemError.explainFile(cause, path))
  })
