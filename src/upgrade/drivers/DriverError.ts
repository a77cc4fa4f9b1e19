/** What goes wrong with files and processes of this machine, as an error of the infrastructure. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SystemError from "../../os/SystemError.ts"
import { InfrastructureError } from "../Infrastructure.ts"

export const refuse = (message: string) => new InfrastructureError({ reason: "refused", message })

const isRefusal = Schema.is(InfrastructureError)

/** `path` is named where a file is the reason. */
export const attempt = <A>(
  run: (signal: AbortSignal) => Promise<A>,
  path = ""
): Effect.Effect<A, InfrastructureError> =>
  Effect.tryPromise({
    try: run,
    catch: (cause) => isRefusal(cause) ? cause : refuse(SystemError.ofFile(cause, path))
  })
