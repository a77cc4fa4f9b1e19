/** `shoal leave`: makes a node leave the cluster gracefully and exit. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Schema from "effect/Schema"
import * as AdminClient from "../client/AdminClient.ts"
import * as LastCopy from "../client/LastCopy.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import type { Flags } from "./Inspect.ts"

const findWarning = Effect.fnUntraced(function*(server: URL) {
  const needed: ReadonlyArray<string> = yield* LastCopy.find(server)
  if (needed.length === 0) return undefined
  const { self } = yield* AdminClient.call(server, "GET /system/status", {
    reads: Schema.Struct({ self: Schema.String })
  })
  return needed.includes(self)
    ? `${LastCopy.describe(self)}; keep its data directory until \`shoal kv status\` shows another holder`
    : undefined
}, Effect.catch(({ message }) => Effect.succeed(`cannot tell whether the key-value store needs this node: ${message}`)))

export const leave = Effect.fn("Leave.leave")(function*(flags: Flags) {
  const session = yield* Session
  const server = yield* AdminClient.server(flags)
  const warning = yield* findWarning(server)
  yield* AdminClient.perform(server, "POST /system/leave", {})
  if (warning !== undefined) yield* session.printError(`shoal: warning: ${Table.clean(warning)}\n`)
  yield* session.print(
    flags.json
      ? `${Formatter.formatJson({ server: server.origin, leaving: true })}\n`
      : `the node at ${session.tunnel?.machine() ?? server.host} is leaving\n`
  )
})
