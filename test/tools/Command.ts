/** The CLI that tests and benchmarks start as a process.
 *
 * This is the installed package whenever the run has one, as it does in CI. Otherwise it is a bundle of the sources,
 * cached until they change, because starting from source takes five times as much CPU. */
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import * as DevEntry from "../../src/cli/dev/DevEntry.ts"
import * as Installed from "./Installed.ts"

export const source = Path.resolve(import.meta.dirname, "../../src/cli/main.ts")

const made = new Map<string, Promise<string>>()

export const bundled = (entry = source): Promise<string> => {
  if (entry === source && Installed.isShared()) return Promise.resolve(Installed.get().bin)
  const bundle = made.get(entry) ?? Effect.runPromise(DevEntry.prepare(entry))
  made.set(entry, bundle)
  return bundle
}
