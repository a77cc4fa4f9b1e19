/** Builds the package into `dist` and checks it with publint: `node src/build/BuildMain.ts`.
 *
 * The library is readable, and imports the user's Effect. The CLI is minified, and has its own copy (`Vendor.ts`). The
 * executor and hook entry points are small, self-contained bundles. */
import * as Fs from "node:fs"
import { isBuiltin } from "node:module"
import * as Path from "node:path"
import { publint } from "publint"
import { formatMessage } from "publint/utils"
import { build, type InputOptions, type OutputOptions, type Plugin, type PreRenderedChunk } from "rolldown"
import { parseAst } from "rolldown/parseAst"
import { minifySync } from "rolldown/utils"
import * as DashboardBuild from "../runtime/gateway/admin/DashboardBuild.ts"
import * as Functions from "../sdk/Functions.ts"
import * as Chunks from "./Chunks.ts"
import * as Declarations from "./Declarations.ts"
import * as Entries from "./Entries.ts"
import * as Licenses from "./Licenses.ts"
import * as Published from "./Published.ts"
import * as SourceMaps from "./SourceMaps.ts"
import * as Vendor from "./Vendor.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const src = Path.join(root, "src")
const dist = Path.join(root, "dist")

const manifest = Published.source(root)

/** Rewrites `new URL("./Host.ts", import.meta.url)` to point to the built file. `from` is the bundle's directory in
 * dist. */
const moduleUrls = (from: string): Plugin => ({
  name: "module-urls",
  transform: (code, id) => {
    if (!id.startsWith(src + Path.sep)) return null
    const found = /new URL\(\s*"(\.[^"]+)\.ts",\s*import\.meta\.url\s*\)/g
    const rewritten = code.replace(
      found,
      (_, path: string) => `new URL("${Published.specifier(Path.relative(root, id), path, from)}", import.meta.url)`
    )
    return rewritten === code ? null : { code: rewritten, map: null }
  }
})

/** Makes bundles read only the exports they use from Node's built-in modules. A regular import evaluates them all,
 * which loads the fetch client for `node:http` and the stdio streams for `node:process`. */
const builtins: Plugin = {
  name: "builtins",
  renderChunk: (source) => ({
    map: null,
    code: source.replace(
      /^import (?:\* as (\S+)|([\w$]+))?(?:, )?(?:\{(.*)\})? from "(node:[^"]+)";$/gm,
      (_, all, whole, some, id) =>
        [all ?? whole, some && `{${some.replaceAll(" as ", ": ")}}`].filter(Boolean)
          .map((names) => `const ${names} = globalThis.process.getBuiltinModule("${id}");`).join(" ")
    )
  })
}

/** Starts each top-level statement on a new line, because Node prints the whole line for an uncaught error. */
const lineBreaks: Plugin = {
  name: "line-breaks",
  generateBundle: (_, output) => {
    for (const file of Object.values(output)) {
      if (file.type !== "chunk") continue
      const { code } = file
      const ends = parseAst(code).body.map(({ end }) => end)
      file.code = [0, ...ends].map((start, index) => code.slice(start, ends[index])).join("\n")
    }
  }
}

/** Stack traces need the names of functions and classes. */
const keepNames = { class: true, function: true }
const minify = { compress: { keepNames }, mangle: { keepNames } }

const bundle = async (entries: ReadonlyArray<string>, input: InputOptions, output: OutputOptions): Promise<void> => {
  await build({
    ...input,
    cwd: root,
    platform: "node",
    // The bundler would leave the import in place, and the package would then fail only when it runs.
    onLog: (level, log, handle) => handle(log.code === "UNRESOLVED_IMPORT" ? "error" : level, log),
    input: Object.fromEntries(entries.map((entry) => [Published.outputName(entry), Path.join(root, entry)])),
    output: { dir: dist, format: "esm", entryFileNames: "[name].js", minify, ...output }
  })
  for (const entry of entries) console.log(`built dist/${Published.outputName(entry)}.js`)
}

const belongsTo = (name: string, id: string): boolean => id === name || id.startsWith(`${name}/`)
const isPeer = (id: string): boolean => Object.keys(manifest.peerDependencies).some((name) => belongsTo(name, id))

/** These modules only register their own classes, but their packages do not declare `sideEffects`. */
const isAsn1 = (id: string): boolean => /[\\/]node_modules[\\/](@peculiar|pvutils|pvtsutils)[\\/]/.test(id)

/** Bundles every dependency except the bundler, which is a native binary. */
const carried = (folder: string) => ({
  external: (id: string) => isBuiltin(id) || belongsTo("rolldown", id),
  plugins: [moduleUrls(folder), builtins, lineBreaks, Licenses.plugin]
})

/** Bundled CommonJS dependencies need `require` for built-in modules. Users may in turn bundle the library as
 * CommonJS, where `import.meta.url` is undefined. */
const portableRequire: Plugin = {
  name: "portable-require",
  renderChunk: (code) => ({
    map: null,
    code: code.replace(/^var __require = .*\(import\.meta\.url/m, "$& ?? globalThis.process.execPath")
  })
}

const inSource = (uses: Chunks.Uses): Chunks.Uses =>
  Object.fromEntries(Object.entries(uses).map(([use, files]) => [use, files.map((file) => Path.join(src, file))]))

const inRoot = (file: string): string => Path.join(root, file)

const withPeers: InputOptions = {
  external: (id) => carried("").external(id) || isPeer(id),
  // Only the ES module builds of dependencies can be tree-shaken.
  resolve: { mainFields: ["module", "main"] },
  treeshake: { moduleSideEffects: (id, isExternal) => (isExternal ? isPeer(id) : isAsn1(id)) ? false : undefined }
}

const publicModules = Entries.library.flatMap((entry) => Published.modules(root, entry).map(([, file]) => file))
const libraryParts: Chunks.Library = { modules: publicModules.map(inRoot), parts: inSource(Chunks.parts) }

/** Builds the CLI and the gateway thread, with the parts of Effect that they need. The two share no chunks, because they
 * compile with different V8 flags and would keep overwriting each other's entries in the compile cache. */
const programs = async (): Promise<void> => {
  const entries = [Entries.command, ...Entries.gateway].map(inRoot)
  const vendor = Vendor.make({ root, dist, isPeer, entries, minify, plugins: [builtins, lineBreaks, Licenses.plugin] })
  const build = (entries: ReadonlyArray<string>, folder: string, startup: Chunks.Uses, parts?: Chunks.Library) =>
    bundle(
      entries,
      { ...withPeers, plugins: [...carried(folder).plugins, vendor.record(inSource(startup))] },
      {
        chunkFileNames: `${folder}/chunk-[hash].js`,
        codeSplitting: { groups: Chunks.groups(inSource(startup), parts) },
        comments: { jsdoc: false, legal: true, annotation: false }
      }
    )

  // The library's parts divide the node too. Compiling it as one chunk leaves megabytes in the allocator.
  await build([Entries.command], "chunks", Chunks.command, libraryParts)
  await build(Entries.gateway, "gateway", Chunks.gateway)
  await vendor.write()
}

/** Names a chunk after its last module, which is usually the one that imports the others. */
const nameChunk = ({ moduleIds }: PreRenderedChunk): string =>
  `lib/${Path.parse(moduleIds.findLast((id) => id.startsWith(src)) ?? "dependencies").name}-[hash].js`

/** Builds the library without minifying it. A file for each module would take over half as long again to import. */
const library = async (): Promise<void> => {
  const plugins = [moduleUrls("lib"), builtins, portableRequire, Licenses.plugin]
  const groups = Chunks.groups(inSource(Chunks.embedded), libraryParts)
  // The install suite loads `Peers` to compare wire formats across Effect versions.
  await bundle(
    [...publicModules, "src/library/peers/Peers.ts"],
    { ...withPeers, plugins },
    {
      minify: "dce-only",
      chunkFileNames: nameChunk,
      codeSplitting: { groups },
      // Editors read JSDoc from the declaration files.
      comments: { jsdoc: false, legal: true, annotation: true },
      sourcemap: true,
      sourcemapExcludeSources: true,
      sourcemapPathTransform: (source, map) =>
        SourceMaps.sourcePath(dist, map, Path.relative(root, Path.resolve(Path.dirname(map), source)))
    }
  )
}

/** Keeps the index files as plain re-exports, so that users' bundlers can tree-shake them. */
const indexes = (): void => {
  for (const entry of Entries.library) Published.emit(dist, entry, ".js", Fs.readFileSync(inRoot(entry), "utf8"))
}

/** Builds the dashboard into a module that `gateway/admin/Dashboard` imports. */
const page = async (): Promise<void> => {
  const file = Path.join(dist, `${Published.outputName(Entries.page)}.js`)
  const html = await DashboardBuild.make(Path.dirname(Path.join(root, Entries.page)), [Licenses.plugin])
  Fs.mkdirSync(Path.dirname(file), { recursive: true })
  Fs.writeFileSync(file, `export default ${JSON.stringify(html)}\n`)
}

const complete = (): void => {
  const launcher = Path.join(dist, `${Published.outputName(Entries.launcher)}.js`)
  Fs.copyFileSync(Path.join(root, Entries.launcher), launcher)
  Fs.writeFileSync(Path.join(dist, "package.json"), Published.manifestText(root, "."))
  Fs.writeFileSync(Path.join(dist, Licenses.fileName), Licenses.text())
  for (const name of ["LICENSE", ...Published.jsonSchemas]) Fs.cpSync(inRoot(name), Path.join(dist, name))
}

/** Bundles some of the package's modules as a user's program would, without Effect. */
const probe = async (modules: string, uses: string = modules): Promise<string> => {
  const code = `import { ${modules} } from ${JSON.stringify(Path.join(dist, "index.js"))}; export default [${uses}]`
  const { output } = await build({
    input: "probe",
    platform: "node",
    external: isPeer,
    plugins: [{
      name: "probe",
      resolveId: (id) => id === "probe" ? id : null,
      load: (id) => id === "probe" ? code : null
    }],
    write: false,
    output: { codeSplitting: false, minify: true }
  })
  if (output.length > 1) throw new Error(`importing ${modules} needs more than one file`)
  // A second pass finds what the first has made possible, so the size depends less on the order of the code.
  return minifySync("probe.js", output[0].code, { module: true }).code
}

/** A function that imports `shoal` must bundle into one small file, and a library program must not bundle a node. */
const checkTreeShaking = async (): Promise<void> => {
  const others = Object.keys(Functions).filter((name) => name !== "layerWorkflows")
  const functions = await probe("Functions", others.map((name) => `Functions.${name}`).join())
  if (/WorkflowAbandoned|\.workflows\//.test(functions)) {
    throw new Error("a function without workflows bundles their engine; look for a side effect in its modules")
  }
  if (functions.length > 50_000) {
    throw new Error("importing Functions bundles unrelated code; look for a lazy module that imports its own loader")
  }
  const library = await probe("Handover, Mailbox, NodeMember, Roles")
  if (library.length > 475_000 || /shoal\/(?:node|functions|catalog|admin)\//.test(library)) {
    throw new Error(`importing the library bundles ${library.length} bytes, or a node's services; check Chunks.parts`)
  }
}

const judge = async (): Promise<void> => {
  const { messages, pkg } = await publint({ pkgDir: dist, pack: false, strict: true })
  for (const message of messages) console.log(`publint: ${formatMessage(message, pkg) ?? message.code}`)
  if (messages.some(({ type }) => type !== "suggestion")) throw new Error("publint found mistakes")
}

// Replacing the directory itself would modify the checkout's root, and fail a `tar` that is reading it.
Fs.mkdirSync(dist, { recursive: true })
for (const name of Fs.readdirSync(dist)) Fs.rmSync(Path.join(dist, name), { recursive: true })
await programs()
await library()
indexes()
for (
  const [folder, entries] of [
    ["executor", Entries.executor],
    ["hooks", Entries.handlers],
    ["backup/offsite", Entries.backups],
    ...[...Entries.router, ...Entries.workerd].map((entry) =>
      [Path.dirname(Published.outputName(entry)), [entry]] as const
    ),
    ["node/jobs", Entries.jobs],
    ["node/kv", Entries.kvThread]
  ] as const
) {
  await bundle(entries, carried(folder), { chunkFileNames: `${folder}/[name]-[hash].js` })
}
await bundle(Entries.instances, carried("executor"), {
  chunkFileNames: "executor/[name]-[hash].js",
  codeSplitting: { groups: [{ name: "HandlerRuntime", test: Entries.instanceRuntime }] }
})
await page()
Declarations.build(dist, Entries.library.map((entry) => Path.join(dist, `${Published.outputName(entry)}.d.ts`)))
SourceMaps.copySources(root, dist)
complete()
await Promise.all([judge(), checkTreeShaking()])
