/** Builds the CLI's own copy of the peer dependencies, reduced to the exports that Shoal uses.
 *
 * The library and the CLI share chunks that import `effect/Effect` and so on. In a user's program, those imports resolve
 * to the installed Effect. The CLI and its threads first load `VendorHook.ts`, which redirects them to `dist/vendor`. */
import * as Path from "node:path"
import { build, type OutputChunk, type Plugin } from "rolldown"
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
  readonly startup: Chunks.Uses
  readonly plugins: Array<Plugin>
}

/** Drops the interactive wizard of `effect/cli` and its prompts. `cli/Cli.ts` never enables that flag. */
const withoutWizard: Plugin = {
  name: "without-wizard",
  transform: {
    filter: { id: /effect\/dist\/cli\/Command\.js$/ },
    handler: (code) => code.replace("if (flag === GlobalFlag.Wizard)", "if (false)")
  }
}

const prefix = "vendor:"

export const plugin = ({ dist, entries, isPeer, plugins, root, startup }: Options): Plugin => {
  const used = new Map<string, Set<string>>()
  const facades: Plugin = {
    name: "vendor-facades",
    resolveId: (id) => id.startsWith(prefix) ? id : null,
    load: (id) => {
      const module = id.slice(prefix.length)
      const names = id.startsWith(prefix) ? used.get(module) : undefined
      if (names === undefined) return null
      return `export ${names.has("*") ? "*" : `{ ${[...names].toSorted().join()} }`} from "${module}"`
    }
  }
  return {
    name: "vendor",
    renderChunk: (code, { facadeModuleId }) => {
      for (const [module, name] of importsOf(code)) {
        if (isPeer(module)) used.set(module, (used.get(module) ?? new Set<string>()).add(name))
      }
      return entries.includes(facadeModuleId ?? "")
        ? code.replace(/^(#!.*\n)?/, `$1import "../vendor/hook.js";\n`)
        : null
    },
    writeBundle: async (_, output) => {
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
      const modules = [...new Set([...used.keys(), ...chunks.flatMap(({ imports }) => imports.filter(isPeer))])]
      for (const module of modules) used.set(module, used.get(module) ?? new Set())
      const uses = Object.entries(startup).map(([use, roots]) => [use, peersOf(roots).map((id) => prefix + id)])
      await build({
        cwd: root,
        platform: "node",
        input: {
          hook: Path.join(import.meta.dirname, "VendorHook.ts"),
          ...Object.fromEntries(modules.toSorted().map((module) => [module, prefix + module]))
        },
        plugins: [facades, withoutWizard, ...plugins],
        output: {
          dir: Path.join(dist, "vendor"),
          chunkFileNames: "vendor-[hash].js",
          codeSplitting: { groups: Chunks.groups(Object.fromEntries(uses)) },
          minify: true
        }
      })
    }
  }
}
