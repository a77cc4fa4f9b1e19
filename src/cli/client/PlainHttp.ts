/** Warns before the CLI sends confidential data over an unencrypted connection. */
import * as Effect from "effect/Effect"
import { isLoopback } from "../../library/membership/Loopback.ts"
import { Session } from "../Session.ts"

/** Returns a warning, unless the server uses HTTPS or a loopback address. `what` describes the data being sent, such as
 * "the token". */
export const warningFor = (server: URL, what: string): string | undefined =>
  server.protocol === "https:" || isLoopback(server.hostname)
    ? undefined
    : `${what} will be sent to ${server.host} over plain HTTP, where others on the network can read it; use an https:// address or an SSH tunnel`

/** Prints the warning, if any, to stderr. */
export const warn = Effect.fnUntraced(function*(server: URL, what: string) {
  const warning = warningFor(server, what)
  if (warning !== undefined) yield* (yield* Session).printError(`shoal: warning: ${warning}\n`)
})
