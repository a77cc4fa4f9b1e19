/** Checks that a program using Shoal as a library has compatible versions of Node.js, Effect and
 * `@effect/platform-node`.
 *
 * `@effect/platform-node` is imported dynamically. If it is missing or incompatible, the user then sees install
 * instructions instead of a module loader error. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as SemVer from "effect/SemVer"
import * as Version from "effect/Version"
import * as Fs from "node:fs"
import * as Module from "node:module"
import process from "node:process"
import { pathToFileURL } from "node:url"

const remedy = "run `npm install effect@4 @effect/platform-node@4`"

const versionAt = (name: string, place: string): string | undefined => {
  try {
    const file = Module.createRequire(place).resolve(`${name}/package.json`)
    const { version }: { readonly version: string } = JSON.parse(Fs.readFileSync(file, "utf8"))
    return version
  } catch {
    return undefined
  }
}

export const explain = (cause: unknown, installed: string | undefined): string =>
  installed === undefined
    ? `the required package @effect/platform-node is missing: ${remedy}`
    : `@effect/platform-node ${installed} is incompatible with effect ${Version.getCurrentVersion()}: ${remedy} ` +
      `(${cause instanceof Error ? cause.message.split("\n", 1)[0] : String(cause)})`

/** Turns a pending dynamic import into an effect. Once the module has loaded, the effect completes synchronously. */
export const fromImport = <A>(loading: Promise<A>): Effect.Effect<A> => {
  let loaded: A | undefined
  const settled = loading.then(
    (module) => Effect.succeed(loaded = module),
    (cause: unknown) =>
      Effect.die(new Error(explain(cause, versionAt("@effect/platform-node", import.meta.url)), { cause }))
  )
  return Effect.suspend(() =>
    loaded === undefined ? Effect.flatten(Effect.promise(() => settled)) : Effect.succeed(loaded)
  )
}

export const nodeSocket = fromImport(import("./DuplexSocket.ts"))

/** The first version whose concurrent `forEach` runs every item once. */
const soundVersion = "4.2.2"

let hasWarnedOfFault = false

/** Warns once if the installed Effect has a fault that can make the program skip work. Shoal's own calls avoid it. */
export const warnOfFault: Effect.Effect<void> = Effect.suspend(() => {
  const installed = Version.getCurrentVersion()
  const version = SemVer.parse(installed)
  const isFaulty = Result.isSuccess(version) && SemVer.isLessThan(version.success, SemVer.parseUnsafe(soundVersion))
  if (!isFaulty || hasWarnedOfFault) return Effect.void

  hasWarnedOfFault = true
  return Effect.annotateLogs(
    Effect.logWarning("this version of Effect can skip and repeat the items of a concurrent `forEach` or `all`"),
    { installed, remedy: `Install Effect ${soundVersion} or later: ${remedy}.` }
  )
})

let warned = false

/** Dies if Node.js is too old. Warns if the program and Shoal use different versions of Effect, whose types may be
 * incompatible. */
export const check: Effect.Effect<void> = Effect.withFiber((fiber) => {
  if (!("escape" in RegExp)) {
    return Effect.die(
      new Error(`Node.js ${process.versions.node} is too old to run Shoal: install Node.js 26 or newer`)
    )
  }
  if (fiber.constructor === Effect.runFork(Effect.void).constructor) return Effect.void
  if (warned) return Effect.void
  warned = true
  const own = Version.getCurrentVersion()
  const other = versionAt("effect", pathToFileURL(process.argv[1] ?? `${process.cwd()}/`).href) ?? "another"
  return own === other ? Effect.void : Effect.logWarning(
    `two versions of Effect are installed, ${own} for shoal and ${other} for the program: ${remedy}, then \`npm dedupe\``
  )
})
