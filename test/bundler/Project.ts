/** Helpers that write sources to disk and unpack bundles the way a node does. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import type * as Bundler from "../../src/bundler/Bundler.ts"
import * as AssetIndex from "../../src/contract/AssetIndex.ts"
import * as Launch from "../../src/contract/Launch.ts"

interface Packed {
  readonly assets?: Bundler.Bundled["assets"] | undefined
}

const make = (prefix: string): string => Fs.realpathSync(Fs.mkdtempSync(Path.join(Os.tmpdir(), prefix)))

export const write = (folder: string, files: Record<string, string | Uint8Array>): void => {
  for (const [name, content] of Object.entries(files)) {
    Fs.mkdirSync(Path.dirname(Path.join(folder, name)), { recursive: true })
    Fs.writeFileSync(Path.join(folder, name), content)
  }
}

/** In the `init-all` suite, each project goes through `shoal init` once its own test has finished. */
export const checkInit = (folder: string): Effect.Effect<void> =>
  process.env["SHOAL_TEST_INIT"] === "all"
    ? Effect.flatMap(Effect.promise(() => import("../cli/init/Agreement.ts")), ({ check }) => check(folder))
    : Effect.void

/** Creates a directory with these files and removes it when the scope closes. */
export const of = (files: Record<string, string | Uint8Array>) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const folder = make("shoal-sources-")
      write(folder, files)
      return folder
    }),
    (folder) =>
      Effect.ensuring(checkInit(folder), Effect.sync(() => Fs.rmSync(folder, { recursive: true, force: true })))
  )

export const indexOf = ({ assets }: Packed): AssetIndex.Index => {
  const index = Result.getOrThrow(AssetIndex.decode(assets?.index ?? new Uint8Array(0)))
  if (index === undefined) throw new Error("there are no files")
  return index
}

export const pathsOf = (bundled: Packed): ReadonlyArray<string> =>
  indexOf(bundled).files.map(({ path }) => path).filter((path) => !path.startsWith(".shoal-"))

/** Returns the content of each packed file. */
export const filesOf = (bundled: Packed): Record<string, Buffer> => {
  const { files, parts } = indexOf(bundled)
  const partOf = (at: number) => bundled.assets?.parts.get(parts[at]?.digest ?? "") ?? new Uint8Array(0)
  return Object.fromEntries(files.map(({ path, slices }) => [
    path,
    Buffer.concat(slices.map(([at, start, length]) => partOf(at).subarray(start, start + length)))
  ]))
}

export const launchOf = (bundled: Bundler.Bundled): Launch.Launch =>
  JSON.parse(String(filesOf(bundled)[Launch.fileName]))

/** The files of an installed package, which may provide a program. */
export const installed = (name: string, program?: string): Record<string, string> => ({
  [`node_modules/${name}/package.json`]: JSON.stringify(
    program === undefined ? {} : { bin: { [program]: "index.js" } }
  ),
  [`node_modules/${name}/index.js`]: "",
  ...program === undefined ? {} : { [`node_modules/.bin/${program}`]: "" }
})

const runner = `
const [root, entry, hooks] = process.argv.slice(1)
const launch = entry.endsWith(".json") ? JSON.parse(fs.readFileSync(entry, "utf8")) : {}
for (const [link, target] of Object.entries(launch.links ?? {})) {
  fs.mkdirSync(path.dirname(link), { recursive: true })
  fs.symlinkSync(path.join(root, target), link)
}
const main = path.join(root, launch.entry ?? entry)
for (const name of ["__dirname", "__filename", "require", "module", "exports"]) delete globalThis[name]
if (launch.entry === undefined) globalThis.__dirname = path.dirname(main)
process.chdir(launch.cwd || ".")
import(hooks).then(({ install }) => install(root, launch)).then(() => import(main))
  .then((module) => module.default()).then((result) => console.log(JSON.stringify(result)))`

/** Unpacks a function into a new directory, and calls its default export in a new process. */
export const run = Effect.fnUntraced(function*(bundled: Bundler.Bundled) {
  const root = yield* of(filesOf(bundled))
  const hooks = new URL("../../src/runtime/executor/process/ModuleHooks.ts", import.meta.url).href
  const args = ["-e", runner, root, indexOf(bundled).entry, hooks]
  const { stdout } = yield* Effect.promise(() => promisify(execFile)(process.execPath, args, { cwd: root }))
  const result: unknown = JSON.parse(stdout)
  return result
})
