/** Mirrors the local values of secrets into the cluster of `shoal dev`. */
import * as Effect from "effect/Effect"
import * as AdminClient from "../client/AdminClient.ts"
import * as Secret from "../commands/Secret.ts"
import type { CommandError } from "../Failure.ts"

/** Stores the values that a function has now, by the secret's name. */
export type DevSecrets = (
  server: URL,
  functionName: string,
  values: Readonly<Record<string, string>>
) => Effect.Effect<void, CommandError>

const remove = (server: URL, name: string): Effect.Effect<void, CommandError> =>
  AdminClient.perform(server, "DELETE /system/secrets/:name", { params: { name }, query: { force: true } }).pipe(
    Effect.catchIf(({ answer }) => answer?.["reason"] === "not-found", () => Effect.void),
    Effect.asVoid
  )

/** A secret is removed once the last function that had a local value for it has none. One that was set by hand stays. */
export const make = (): DevSecrets => {
  const supplied = new Map<string, ReadonlyArray<string>>()
  return Effect.fnUntraced(function*(server, functionName, values) {
    for (const [name, value] of Object.entries(values)) yield* Secret.store(server, { name, value })

    const names = Object.keys(values)
    const wanted = [...new Map(supplied).set(functionName, names).values()].flat()
    for (const name of supplied.get(functionName) ?? []) {
      if (!wanted.includes(name)) yield* remove(server, name)
    }
    supplied.set(functionName, names)
  })
}
