/** Adds the list of deployed functions to a "not found" error. If the lookup fails, the error is left unchanged. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Schemas from "../admin/Schemas.ts"
import * as Client from "./Client.ts"
import { CommandError } from "./Failure.ts"
import { pick } from "./Responses.ts"
import { Session } from "./Session.ts"

const maxNames = 10

const Names = Schema.Array(pick(Schemas.Listed, "name"))

const remedyOf = (names: ReadonlyArray<string>): string => {
  if (names.length === 0) return "Nothing is deployed yet; `shoal deploy FILE` deploys a function."
  const listed = names.slice(0, maxNames).join(", ")
  return names.length > maxNames ? `Deployed: ${listed} and more; see \`shoal functions\`.` : `Deployed: ${listed}.`
}

const components = new Set<unknown>(["catalog", "router"])
const isFailure = Schema.is(CommandError)

export const explain = <E>(error: E, flags: { readonly server: string | undefined }) =>
  Effect.gen(function*() {
    if (!isFailure(error) || error.answer?.["reason"] !== "not-found") return error
    if (!components.has(error.answer["component"])) return error
    const { env } = yield* Session
    const names = yield* Client.serverUrl(flags.server, env).pipe(
      Effect.flatMap((server) =>
        Client.json(server, { method: "GET", path: `/system/functions?limit=${maxNames + 1}` }, "2 seconds")
      ),
      Effect.flatMap(Schema.decodeUnknownEffect(Names)),
      Effect.option
    )
    if (names._tag === "None") return error
    const { answer, message, printed = false } = error
    return new CommandError({ message, answer, printed, remedy: remedyOf(names.value.map(({ name }) => name)) })
  })
