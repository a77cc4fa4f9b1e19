/** `shoal remove`: removes a function, or erases one of its versions. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as AdminClient from "../client/AdminClient.ts"
import { Session } from "../Session.ts"
import type { Flags } from "./Inspect.ts"
import * as Versions from "./Versions.ts"

export const remove = Effect.fn("Remove.remove")(function*(flags: Flags & { readonly name: string }) {
  if (flags.name.includes("@")) return yield* Versions.erase(flags)
  const session = yield* Session
  const server = yield* AdminClient.server(flags)
  yield* AdminClient.perform(server, "DELETE /system/functions", { payload: { functionName: flags.name } })
  yield* session.print(
    flags.json ? `${Formatter.formatJson({ name: flags.name, removed: true })}\n` : `removed ${flags.name}\n`
  )
})
