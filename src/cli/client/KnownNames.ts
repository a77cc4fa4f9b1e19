/** Adds the list of deployed functions to a "not found" error. If the lookup fails, the error is left unchanged. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Schemas from "../../platform/api/Schemas.ts"
import { CommandError } from "../Failure.ts"
import * as AdminClient from "./AdminClient.ts"
import { pick } from "./Responses.ts"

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
    const options = { query: { limit: maxNames + 1 }, reads: Names, timeout: "2 seconds" } as const
    const names = yield* Effect.option(
      Effect.flatMap(AdminClient.server(flags), (server) => AdminClient.call(server, "GET /system/functions", options))
    )
    if (names._tag === "None") return error
    const { answer, message, printed = false } = error
    return new CommandError({ message, answer, printed, remedy: remedyOf(names.value.map(({ name }) => name)) })
  })
