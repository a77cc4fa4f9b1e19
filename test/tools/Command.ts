/** The bundled CLI, cached until the sources change. Starting from source takes five times as much CPU.
 *
 * If `dist` is known to be up to date, its CLI is used instead. Unlike the bundle, it also has prebuilt executors. */
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import * as DevEntry from "../../src/cli/dev/DevEntry.ts"
import * as Built from "../platforms/Built.ts"

export const source = Path.resolve(import.meta.dirname, "../../src/cli/main.ts")

const made = new Map<string, Promise<string>>()
if (Built.isReused) made.set(source, Promise.resolve(Path.join(Built.dist, "cli/main.js")))

export const bundled = (entry = source): Promise<string> => {
  const bundle = made.get(entry) ?? Effect.runPromise(DevEntry.prepare(entry))
  made.set(entry, bundle)
  return bundle
}
