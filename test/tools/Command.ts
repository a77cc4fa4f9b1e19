/** The bundled CLI, cached until the sources change. Starting from source takes five times as much CPU. */
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import * as DevEntry from "../../src/cli/dev/DevEntry.ts"

export const source = Path.resolve(import.meta.dirname, "../../src/cli/main.ts")

const made = new Map<string, Promise<string>>()

export const bundled = (entry = source): Promise<string> => {
  const bundle = made.get(entry) ?? Effect.runPromise(DevEntry.prepare(entry))
  made.set(entry, bundle)
  return bundle
}
