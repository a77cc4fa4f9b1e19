/** `shoal forget NAME`: marks a permanently failed member as having left. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as AdminClient from "../client/AdminClient.ts"
import * as Table from "../output/Table.ts"
import * as Inspect from "./Inspect.ts"

const hasWarnings = Schema.is(Schema.Struct({ warnings: Schema.Array(Schema.String) }))

export const forget = Effect.fn("Forget.forget")(function*(flags: Inspect.Flags & { readonly name: string }) {
  const server = yield* AdminClient.server(flags)
  const { json } = yield* AdminClient.send(server, "POST /system/forget", { payload: { name: flags.name } })
  if (hasWarnings(json)) yield* Effect.forEach(json.warnings, (text) => Console.error(`warning: ${Table.clean(text)}`))
  yield* Inspect.report(flags, json, `marked ${flags.name} as permanently gone; the cluster will no longer wait for it`)
})
