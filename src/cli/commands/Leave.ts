/** `shoal leave`: makes a node leave the cluster gracefully and exit. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as AdminClient from "../client/AdminClient.ts"
import { Session } from "../Session.ts"
import type { Flags } from "./Inspect.ts"

export const leave = Effect.fn("Leave.leave")(function*(flags: Flags) {
  const session = yield* Session
  const server = yield* AdminClient.server(flags)
  yield* AdminClient.perform(server, "POST /system/leave", {})
  yield* session.print(
    flags.json
      ? `${Formatter.formatJson({ server: server.origin, leaving: true })}\n`
      : `the node at ${session.tunnel?.machine() ?? server.host} is leaving\n`
  )
})
