/** Builds the CLI's own copy of the peer dependencies, reduced to the exports that Shoal uses.
 *
 * The library and the CLI share chunks that import `effect/Effect` and so on. In a user's program, those imports resolve
 * to the installed Effect. The CLI and its threads first load `VendorHook.ts`, which redirects them to `dist/vendor`. */
import * as Path from "node:path"
import { build, type MinifyOptions, type OutputChunk, type Plugin, type RenderedChunk } from "rolldown"
import { parseAst } from "rolldown/parseAst"
import { Visitor } from "rolldown/utils"
import * as Chunks from "./Chunks.ts"

/** Lists the exports that bundled code uses from each module. The name is `*` if it may use any of them. */
export const importsOf = (code: string): ReadonlyArray<readonly [module: string, name: string]> => {
  const found: Array<readonly [string, string]> = []
  const namespaces = new Map<string, string>()
  /** The positions of identifiers that do not pass a namespace around. */
  const harmless = new Set<number>()
  const nameOf = (node: { name: string } | { value: string }) => "name" in node ? node.name : node.value
  const use = (local: string, name: string): void => {
    const module = namespaces.get(local)
    if (module !== undefined) found.push([module, name])
  }
  new Visitor({
    ImportDeclaration: ({ source, specifiers }) => {
      if (specifiers.length === 0) found.push([source.value, "*"])
      for (const one of specifiers) {
        harmless.add(one.start).add(one.local.start)
        if (one.type === "ImportNamespaceSpecifier") namespaces.set(one.local.name, source.value)
        else found.push([source.value, one.type === "ImportSpecifier" ? nameOf(one.imported) : "default"])
      }
    },
    ImportExpression: ({ source }) => {
      if (source.type === "Literal") found.push([String(source.value), "*"])
    },
    ExportNamedDeclaration: ({ source, specifiers }) => {
      if (source !== null) found.push(...specifiers.map(({ local }) => [source.value, nameOf(local)] as const))
    },
    ExportAllDeclaration: ({ source }) => void found.push([source.value, "*"]),
    MemberExpression: ({ computed, object, property }) => {
      if (computed || property.type !== "Identifier") return
      harmless.add(property.start)
      if (object.type !== "Identifier") return
      harmless.add(object.start)
      use(object.name, property.name)
    },
    Property: ({ computed, key, shorthand }) => {
      if (!computed && !shorthand) harmless.add(key.start)
    },
    Identifier: ({ name, start }) => {
      if (!harmless.has(start)) use(name, "*")
    }
  }).visit(parseAst(code))
  return found
}

interface Options {
  readonly root: string
  readonly dist: string
  readonly isPeer: (id: string) => boolean
  /** The entry points that use the vendored copy. */
  readonly entries: ReadonlyArray<string>
  readonly plugins: Array<Plugin>
  readonly minify: MinifyOptions
}

/** Each thread loads its own copy of a module, so `Schema` or `Effect` would cost every node time and memory twice. */
const gatewayPeers = new Set(["effect/Option", "effect/Redacted", "effect/Result"])

const prefix = "vendor:"

export interface Vendor {
  /** A plugin that records what one bundle imports from the peers, and hooks up its entry points. */
  readonly record: (startup: Chunks.Uses) => Plugin
  /** Builds the vendored copy, once every bundle has been recorded. */
  readonly write: () => Promise<void>
}

const facades = (used: ReadonlyMap<string, ReadonlySet<string>>): Plugin => ({
  name: "vendor-facades",
  resolveId: (id) => id.startsWith(prefix) ? id : null,
  load: (id) => {
    const module = id.slice(prefix.length)
    const names = id.startsWith(prefix) ? used.get(module) : undefined
    if (names === undefined) return null
    return `export ${names.has("*") ? "*" : `{ ${[...names].toSorted().join()} }`} from "${module}"`
  }
})

/** Lists the chunks and external modules that `entries` can load. Only the library loads the others, so they never use
 * the vendored copy. */
const loadedBy = (
  entries: ReadonlyArray<string>,
  chunks: ReadonlyArray<Omit<RenderedChunk, "type">>
): ReadonlySet<string> => {
  const imports = new Map(chunks.map((chunk) => [chunk.fileName, [...chunk.imports, ...chunk.dynamicImports]]))
  const roots = chunks.filter(({ facadeModuleId }) => entries.includes(facadeModuleId ?? ""))
  return Chunks.reached(roots.map(({ fileName }) => fileName), (name) => imports.get(name))
}

export const make = ({ dist, entries, isPeer, minify, plugins, root }: Options): Vendor => {
  const used = new Map<string, Set<string>>()
  const uses: Record<string, ReadonlyArray<string>> = {}
  const record = (startup: Chunks.Uses): Plugin => ({
    name: "vendor",
    renderChunk: (code, { facadeModuleId, fileName }, _, { chunks }) => {
      if (!loadedBy(entries, Object.values(chunks)).has(fileName)) return null
      for (const [module, name] of importsOf(code)) {
        if (name === "*" && module.startsWith("effect/")) {
          throw new Error(`${fileName} would bundle all of ${module}; use its exports by name, without destructuring`)
        }
        if (isPeer(module)) used.set(module, (used.get(module) ?? new Set<string>()).add(name))
      }
      return entries.includes(facadeModuleId ?? "")
        ? code.replace(/^(#!.*\n)?/, `$1import "../vendor/hook.js";\n`)
        : null
    },
    writeBundle: (_, output) => {
      const chunks = Object.values(output).filter((file): file is OutputChunk => file.type === "chunk")
      const peersOf = (modules: ReadonlyArray<string>): ReadonlyArray<string> =>
        [...Chunks.reached(
          chunks.filter(({ moduleIds }) => moduleIds.some((id) => modules.includes(id))).map((one) => one.fileName),
          (name) => chunks.find(({ fileName }) => fileName === name)?.imports
        )].filter(isPeer)
      const [early] = peersOf(entries)
      if (early !== undefined) {
        throw new Error(`an entry point imports ${early} before the vendor hook is registered; use a dynamic import`)
      }
      const heavy = peersOf(startup["gateway"] ?? []).find((id) => !gatewayPeers.has(id))
      if (heavy !== undefined) throw new Error(`the gateway thread imports ${heavy} at startup; use a dynamic import`)
      for (const module of [...loadedBy(entries, chunks)].filter(isPeer)) {
        used.set(module, used.get(module) ?? new Set())
      }
      for (const [use, roots] of Object.entries(startup)) uses[use] = peersOf(roots).map((id) => prefix + id)
    }
  })
  const write = async (): Promise<void> => {
    await build({
      cwd: root,
      platform: "node",
      input: {
        hook: Path.join(import.meta.dirname, "VendorHook.ts"),
        ...Object.fromEntries([...used.keys()].toSorted().map((module) => [module, prefix + module]))
      },
      plugins: [facades(used), ...plugins],
      output: {
        dir: Path.join(dist, "vendor"),
        chunkFileNames: "vendor-[hash].js",
        codeSplitting: { groups: Chunks.groups(uses) },
        minify,
        comments: { legal: true, annotation: false, jsdoc: false }
      }
    })
  }
  return { record, write }
}
