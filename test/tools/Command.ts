/** The CLI that tests and benchmarks start as a process.
 *
 * CI and the benchmarks use the installed package. A plain vitest run uses a bundle of the sources, cached until they
 * change, because starting from source takes five times as much CPU. */
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import * as DevEntry from "../../src/cli/dev/DevEntry.ts"
import * as Installed from "./Installed.ts"

const source = Path.resolve(import.meta.dirname, "../../src/cli/main.ts")

const made = new Map<string, Promise<string>>()

/** Returns the CLI, or a bundle of `entry`, a test program that has fakes built in. */
export const bundled = (entry = source): Promise<string> => {
  if (entry === source && Installed.isRequired()) return Promise.resolve(Installed.get().bin)
  const bundle = made.get(entry) ?? Effect.runPromise(DevEntry.prepare(entry))
  made.set(entry, bundle)
  return bundle
}
