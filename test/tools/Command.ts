/** The command as `shoal dev` and the published package run it: bundled, because a start from the sources takes five times
 * the processor time. The bundle is made once for a state of the sources. */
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
