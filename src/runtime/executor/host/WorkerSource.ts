/** Provides the code for worker threads.
 *
 * When Shoal runs from source, the host strips types once for all workers, which halves their boot time. The published
 * package is already JavaScript, so it skips this step. */
import * as Fs from "node:fs"
import * as Module from "node:module"

export interface WorkerSource {
  /** The entry file, or a bootstrap script that loads modules from `sources`. */
  readonly entry: URL | string
  readonly sources: Readonly<Record<string, string>>
}

const boot = (entry: string): string => `
  const { workerData } = require("node:worker_threads")
  require("node:module").registerHooks({
    load: (url, context, next) => {
      const source = workerData.sources[url]
      return source === undefined ? next(url, context) : { format: "module", source, shortCircuit: true }
    }
  })
  import(${JSON.stringify(entry)})`

const imported = /^(?:import|export) (?!type\b).* from "(\.[^"]+\.ts)"$|\bimport\("(\.[^"]+\.ts)"\)/gm

const collect = (url: URL, sources: Record<string, string>): void => {
  if (sources[url.href] !== undefined) return
  const text = Fs.readFileSync(url, "utf8")
  sources[url.href] = Module.stripTypeScriptTypes(text)
  for (const [, named, dynamic = ""] of text.matchAll(imported)) collect(new URL(named ?? dynamic, url), sources)
}

export const load = (entry: URL): WorkerSource => {
  if (!entry.pathname.endsWith(".ts")) return { entry, sources: {} }
  const sources: Record<string, string> = {}
  collect(entry, sources)
  return { entry: boot(entry.href), sources }
}
