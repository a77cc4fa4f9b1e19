/** Evaluates a configuration that is written as a program, such as `serverless.ts`.
 *
 * The program runs without variables, and Node.js denies it files and processes. Credentials on this
 * computer therefore do not end up in `function.json`. */
import * as Predicate from "effect/Predicate"
import { spawnSync } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import * as JsonText from "../os/text/JsonText.ts"
import { fileError, toBundleError } from "./Diagnostic.ts"
import * as WorkerBundle from "./WorkerBundle.ts"

const timeoutMs = 10_000

/** Imports the bundle on standard input, and writes the result to descriptor 3, because the program may print. */
const runner = `
import { text } from "node:stream/consumers"
import { createRequire, registerHooks } from "node:module"
import { writeSync } from "node:fs"
import { pathToFileURL } from "node:url"
const [source, url] = [await text(process.stdin), pathToFileURL("configuration.mjs").href]
Object.assign(globalThis, { __dirname: process.cwd(), require: createRequire(url) })
registerHooks({
  resolve: (name, context, next) => name === url ? { url, shortCircuit: true } : next(name, context),
  load: (name, context, next) => name === url ? { format: "module", source, shortCircuit: true } : next(name, context)
})
let result
try {
  const { default: exported } = await import(url)
  result = { value: await (exported?.default ?? exported) }
} catch (error) {
  result = { error: error?.code === "ERR_ACCESS_DENIED" ? "it uses files, processes or the network" : String(error) }
}
writeSync(3, JSON.stringify(result, (_, value) => value === undefined ? null : value))
process.exit()
`

/** In an ES module, `module.exports` needs a module to assign to. */
const entryCode = (file: string): string => `globalThis.module = { exports: {} }
const all = await import("./${Path.basename(file)}")
export default all.default ?? all.config ?? globalThis.module.exports
`

export const isProgram = (file: string): boolean => /^(?:serverless|vercel)\.[cm]?[jt]s$/.test(file)

export const run = async (file: string): Promise<Readonly<Record<string, unknown>>> => {
  const entry = Path.join(Path.dirname(file), ".shoal-configuration.mjs")
  const generated = { code: new Map([[entry, entryCode(file)]]), aliases: new Map(), modules: [] }
  const { code } = await WorkerBundle.make(entry, { generated, keepsLocations: true })
    .catch((cause: unknown) => Promise.reject(toBundleError(file, cause)))
  const { error, output } = spawnSync(process.execPath, ["--permission", "--input-type=module", "--eval", runner], {
    cwd: Path.dirname(file),
    env: {},
    input: code,
    stdio: ["pipe", "ignore", "ignore", "pipe"],
    timeout: timeoutMs,
    killSignal: "SIGKILL"
  })
  const parsed = JsonText.parse(output[3]?.toString() ?? "")
  const result = "cause" in parsed || !Predicate.isObject(parsed.value) ? { error: "it exited" } : parsed.value
  if ("value" in result && Predicate.isObject(result["value"])) return result["value"]
  const cause = error === undefined
    ? Predicate.isString(result["error"]) ? result["error"] : "it exports no settings"
    : `it did not finish within ${timeoutMs / 1000} s, or its result is too large`
  throw fileError(file, `cannot be evaluated: ${cause}. Save its result as JSON, and try again`)
}
