/** `shoal forget NAME`: marks a permanently failed member as having left. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Client from "../Client.ts"
import { Session } from "../Session.ts"
import type * as Inspect from "./Inspect.ts"

export const forget = Effect.fn("Forget.forget")(function*(flags: Inspect.Flags & { readonly name: string }) {
  const { env, print } = yield* Session
  const server = yield* Client.serverUrl(flags.server, env)
  const value = yield* Client.json(server, {
    method: "POST",
    path: "/system/forget",
    body: Formatter.formatJson({ name: flags.name }),
    contentType: "application/json"
  })
  yield* print(
    flags.json
      ? `${Formatter.formatJson(value, { space: 2 })}\n`
      : `marked ${flags.name} as permanently gone; the cluster will no longer wait for it\n`
  )
})
