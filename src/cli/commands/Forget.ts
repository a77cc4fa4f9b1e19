/** `shoal forget NAME`: marks a permanently failed member as having left. */
import * as Effect from "effect/Effect"
import * as AdminClient from "../client/AdminClient.ts"
import * as Inspect from "./Inspect.ts"

export const forget = Effect.fn("Forget.forget")(function*(flags: Inspect.Flags & { readonly name: string }) {
  const server = yield* AdminClient.server(flags)
  const { json } = yield* AdminClient.send(server, "POST /system/forget", { payload: { name: flags.name } })
  yield* Inspect.report(flags, json, `marked ${flags.name} as permanently gone; the cluster will no longer wait for it`)
})
