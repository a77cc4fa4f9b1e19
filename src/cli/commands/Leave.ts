/** `shoal leave`: makes a node leave the cluster gracefully and exit. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Client from "../Client.ts"
import { Session } from "../Session.ts"
import type { Flags } from "./Inspect.ts"

export const leave = Effect.fn("Leave.leave")(function*(flags: Flags) {
  const session = yield* Session
  const server = yield* Client.serverUrl(flags.server, session.env)
  const request = { method: "POST", path: "/system/leave" } as const
  yield* Client.ensureSuccess(server, request, yield* Client.call(server, request))
  yield* session.print(
    flags.json
      ? `${Formatter.formatJson({ server: server.origin, leaving: true })}\n`
      : `the node at ${server.host} is leaving\n`
  )
})
