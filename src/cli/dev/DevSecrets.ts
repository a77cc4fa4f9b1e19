/** Supplies the values of secrets in `shoal dev`. */
import * as Effect from "effect/Effect"
import { existsSync } from "node:fs"
import * as Secret from "../commands/Secret.ts"
import * as EnvFile from "../deploy/EnvFile.ts"
import { Session } from "../Session.ts"

/** Sets the named secrets from the environment or the current directory's `.env` file. Secrets with no value in either
 * place are skipped. */
export const provide = Effect.fnUntraced(function*(server: URL, names: ReadonlyArray<string>) {
  if (names.length === 0) return
  const file = existsSync(".env") ? yield* EnvFile.read(".env") : {}
  const values = new Map(Object.entries({ ...file, ...(yield* Session).env }))
  for (const name of names) {
    const value = values.get(name) ?? ""
    if (value !== "") yield* Secret.store(server, { name, value })
  }
})
