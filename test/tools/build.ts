/** Builds the package into `dist` and checks it with publint: `node test/tools/build.ts`.
 *
 * The library keeps one file per module and imports its dependencies. The CLI, executor, gateway and hook entry
 * points are bundled with theirs for fast startup. */
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import { isBuiltin } from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { publint } from "publint"
import { formatMessage } from "publint/utils"
import { build, type InputOptions, type OutputOptions, type Plugin } from "rolldown"
import * as DashboardBuild from "../../src/gateway/admin/DashboardBuild.ts"
import * as Chunks from "./Chunks.ts"
import * as Declarations from "./Declarations.ts"
import * as Entries from "./Entries.ts"
import * as Published from "./Published.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const src = Path.join(root, "src")
const dist = Path.join(root, "dist")

const manifest = Published.source(root)

/** Rewrites `new URL("./Host.ts", import.meta.url)` to point to the built file. `from` is the bundle's directory in
 * dist, or undefined for unbundled modules. */
const moduleUrls = (from?: string): Plugin => ({
  name: "module-urls",
  transform: (code, id) => {
    if (!id.startsWith(src + Path.sep)) return null
    const found = /new URL\(\s*"(\.[^"]+)\.ts",\s*import\.meta\.url\s*\)/g
    const rewritten = code.replace(found, (_, path: string) => {
      const target = Path.relative(src, Path.resolve(Path.dirname(id), path))
      const base = from ?? Path.dirname(Path.relative(src, id))
      const relative = Path.posix.relative(base, target)
      return `new URL("${relative.startsWith(".") ? "" : "./"}${relative}.js", import.meta.url)`
    })
    return rewritten === code ? null : { code: rewritten, map: null }
  }
})

/** Makes bundles read only the exports they use from Node's built-in modules. A regular import evaluates them all,
 * which loads the fetch client for `node:http` and the stdio streams for `node:process`. */
const builtins: Plugin = {
  name: "builtins",
  renderChunk: (code) =>
    code.replace(
      /^import (?:\* as (\S+)|(\w\S*)|\{(.*)\}) from "(node:[^"]+)";$/gm,
      (_, all, whole, some, id) =>
        `const ${all ?? whole ?? `{${some.replaceAll(" as ", ": ")}}`} = globalThis.process.getBuiltinModule("${id}");`
    )
}

const bundle = async (entries: ReadonlyArray<string>, input: InputOptions, output: OutputOptions): Promise<void> => {
  await build({
    ...input,
    cwd: root,
    platform: "node",
    input: Object.fromEntries(entries.map((entry) => [Published.outputName(entry), Path.join(root, entry)])),
    output: { dir: dist, format: "esm", entryFileNames: "[name].js", ...output }
  })
  for (const entry of entries) console.log(`built dist/${Published.outputName(entry)}.js`)
}

/** Bundles every dependency except the bundler, which is a native binary. */
const carried = (folder: string): InputOptions => ({
  external: (id) => isBuiltin(id) || id === "rolldown" || id.startsWith("rolldown/"),
  plugins: [moduleUrls(folder), builtins]
})

/** Keeps the index files as plain re-exports, so that users' bundlers can tree-shake them. */
const indexes = (): void => {
  for (const entry of Entries.library) {
    const text = Fs.readFileSync(Path.join(root, entry), "utf8").replaceAll(/\.ts"$/gm, `.js"`)
    Fs.writeFileSync(Path.join(dist, `${Published.outputName(entry)}.js`), text)
  }
}

/** Builds the dashboard into a module that `gateway/admin/Dashboard` imports. */
const page = async (): Promise<void> => {
  const file = Path.join(dist, `${Published.outputName(Entries.page)}.js`)
  const html = await DashboardBuild.make(Path.dirname(Path.join(root, Entries.page)))
  Fs.mkdirSync(Path.dirname(file), { recursive: true })
  Fs.writeFileSync(file, `export default ${JSON.stringify(html)}\n`)
}

const declarations = (): void => {
  const tsc = Path.join(root, "node_modules/typescript/bin/tsc")
  const project = Path.join(import.meta.dirname, "tsconfig.build.json")
  const { status } = spawnSync(process.execPath, [tsc, "-p", project], { stdio: "inherit" })
  if (status !== 0) throw new Error("the declarations do not compile")
  const files = Fs.readdirSync(dist, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".d.ts"))
    .map((name) => Path.join(dist, name))
  for (const file of files) {
    // File headers are meant for contributors.
    const text = Fs.readFileSync(file, "utf8").replace(/^\/\*\*(?:(?!\*\/)[^])*\*\/\s*(?=import )/, "")
    Fs.writeFileSync(file, text.replace(/(from |import\(|import )"(\.[^"]+)\.ts"/g, `$1"$2.js"`))
  }
  Declarations.prune(files, Entries.library.map((entry) => Path.join(dist, `${Published.outputName(entry)}.d.ts`)))
}

const complete = (): void => {
  const launcher = Path.join(dist, `${Published.outputName(Entries.launcher)}.js`)
  Fs.copyFileSync(Path.join(root, Entries.launcher), launcher)
  Fs.writeFileSync(Path.join(dist, "package.json"), Published.manifestText(root, "."))
  for (
    const [name, from] of [["LICENSE", "LICENSE"], ["CHANGELOG.md", "CHANGELOG.md"], [
      "README.md",
      "docs/package.md"
    ]] as const
  ) {
    Fs.copyFileSync(Path.join(root, from), Path.join(dist, name))
  }
}

const judge = async (): Promise<void> => {
  const { messages, pkg } = await publint({ pkgDir: dist, pack: false, strict: true })
  for (const message of messages) console.log(`publint: ${formatMessage(message, pkg) ?? message.code}`)
  if (messages.some(({ type }) => type !== "suggestion")) throw new Error("publint found mistakes")
}

const installed = Object.keys({ ...manifest.dependencies, ...manifest.peerDependencies })
const external = (id: string): boolean =>
  isBuiltin(id) || installed.some((name) => id === name || id.startsWith(`${name}/`))

Fs.rmSync(dist, { recursive: true, force: true })
Fs.mkdirSync(dist)
await bundle(Entries.library.flatMap((entry) => Published.modules(root, entry).map(([, file]) => file)), {
  external,
  plugins: [moduleUrls()]
}, {
  preserveModules: true,
  preserveModulesRoot: src,
  // Line breaks and function names are kept for stack traces.
  minify: {
    compress: { keepNames: { function: true, class: true } },
    mangle: { keepNames: true },
    codegen: { removeWhitespace: false }
  },
  // editors read JSDoc from the declaration files
  comments: { jsdoc: false, legal: true, annotation: true }
})
indexes()
// The gateway shares most of its code with the CLI.
await bundle([Entries.command, ...Entries.gateway], carried("cli"), {
  chunkFileNames: "cli/[name]-[hash].js",
  codeSplitting: { groups: Chunks.groups(src) },
  minify: true
})
for (
  const [folder, entries] of [
    ["executor", Entries.executor],
    ["hooks", Entries.handlers]
  ] as const
) {
  await bundle(entries, carried(folder), { chunkFileNames: `${folder}/[name]-[hash].js`, minify: true })
}
await page()
if (!process.argv.includes("--runs")) declarations()
complete()
if (!process.argv.includes("--runs")) await judge()
