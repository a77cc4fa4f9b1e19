/** Keeps `__dirname`, `import.meta.url`, `require.resolve` and `createRequire` working after bundling, and reports
 * the files that modules access through them.
 *
 * A package's deployed path is built from its name and version, so the bundle contains no local paths. Rewriting a
 * module preserves its line numbers. */
import * as Fs from "node:fs"
import { createRequire, isBuiltin } from "node:module"
import * as Path from "node:path"
import type { Plugin, TransformPluginContext } from "rolldown"
import * as PathAnalysis from "./PathAnalysis.ts"
import * as Syntax from "./Syntax.ts"

const runtime = "shoal:place"
const required = "shoal:required:"
const runtimeBinding = "__shoalPlace"

/** This expression is assembled from two strings so that it is not rewritten when Shoal itself is bundled. */
const bundleUrl = ["import", "meta.url"].join(".")

const runtimeCode = `import { fileURLToPath } from "node:url"
export const url = (path) => new URL(path, ${bundleUrl}).href
export const file = (path) => fileURLToPath(url(path)).replace(/(?<=.)[\\\\/]$/, "")
`

const versionOf = (folder: string): string => {
  try {
    const { version }: { readonly version?: unknown } = JSON.parse(
      Fs.readFileSync(Path.join(folder, "package.json"), "utf8")
    )
    return typeof version === "string" ? `@${version.replace(/[^\w.+-]/g, "")}` : ""
  } catch {
    return ""
  }
}

const inPackage = /^(.*[\\/]node_modules[\\/]((?:@[^\\/]+[\\/])?[^\\/]+))(?:[\\/](.*))?$/s

/** Maps a source path to its deployed path, relative to the bundle. */
export const toDeployedPath = (entryFolder: string, path: string): string => {
  const [, folder, name = "", rest = ""] = inPackage.exec(path) ?? []
  const place = folder === undefined
    ? Path.relative(entryFolder, path)
    : Path.join("node_modules/.bundled", `${name}${versionOf(folder)}`, rest)
  return place.replaceAll("\\", "/")
}

export interface Options {
  readonly entryFolder: string
  /** The output directory, relative to the main bundle. An empty string for the main bundle itself. */
  readonly at: string
  /** Called for each path that a module reads. `isWholeDirectory` is true if the module uses the entire directory. */
  readonly reads: (path: string, by: string, isWholeDirectory?: boolean) => void
}

const asText = (place: string): string =>
  JSON.stringify(encodeURI(place === "" ? "." : place).replace(/[#?]/g, encodeURIComponent))

const folderOf = (place: string): string => place.includes("/") ? Path.posix.dirname(place) : ""

export const isModule = (program: Syntax.Node): boolean => {
  let found = false
  Syntax.walk(program, ({ type }) => {
    if (type === "MetaProperty" || /^(?:Import|Export)\w*Declaration$/.test(type)) found = true
  })
  return found
}

const resolvedFile = (specifier: string, from: string): string | undefined => {
  try {
    const path = createRequire(from).resolve(specifier)
    return Path.isAbsolute(path) ? path : undefined
  } catch {
    return undefined
  }
}

/** Finds calls that pass a string literal to a function returned by `createRequire`. */
const findCreatedRequires = (program: Syntax.Node) => {
  const made = new Set<string>()
  const isMaker = (node: unknown): boolean =>
    Syntax.isNode(node) && node.type === "CallExpression" && PathAnalysis.calledName(node) === "createRequire"
  for (const [name, value] of PathAnalysis.valuesOf(program)) if (isMaker(value)) made.add(name)
  const calls: Array<{ readonly node: Syntax.Node; readonly specifier: string }> = []
  Syntax.walk(program, (node) => {
    if (node.type !== "CallExpression" || !Array.isArray(node["arguments"])) return
    const specifier = Syntax.text(node["arguments"][0])
    if (specifier === undefined || isBuiltin(specifier)) return
    const callee = node["callee"]
    if (isMaker(callee) || made.has(Syntax.nameOf(callee) ?? "")) calls.push({ node, specifier })
  })
  return calls
}

/** Returns the specifier of a `require.resolve` call, even if `require` was renamed. */
const resolveCall = (node: Syntax.Node): string | undefined => {
  const callee = node["callee"]
  if (node.type !== "CallExpression" || !Syntax.isNode(callee) || callee.type !== "MemberExpression") return undefined
  if (Syntax.nameOf(callee["property"]) !== "resolve" || !/require/i.test(Syntax.nameOf(callee["object"]) ?? "")) {
    return undefined
  }
  return Array.isArray(node["arguments"]) ? Syntax.text(node["arguments"][0]) : undefined
}

/** Returns the rewritten source, or undefined if nothing needs to change. */
const rewrite = async (
  context: TransformPluginContext,
  { at, entryFolder, reads }: Options,
  { id, source }: { readonly id: string; readonly source: string }
): Promise<string | undefined> => {
  const program = Syntax.parse(source, id)
  if (program === undefined) return undefined
  for (const { isWholeDirectory, path } of PathAnalysis.find(program, id)) reads(path, id, isWholeDirectory)
  const own = toDeployedPath(entryFolder, id)
  const isBeside = folderOf(own) === at
  const textOf = (place: string) => asText(Path.posix.relative(at, place))
  const edits: Array<Syntax.Edit> = []
  const heads: Array<string> = []
  const free = new Set<string>()
  const declared = new Set(PathAnalysis.valuesOf(program).keys())
  const replace = ({ end, start }: Syntax.Node, text: string) => edits.push({ start, end, text })
  Syntax.walk(program, (node, around) => {
    const meta = PathAnalysis.metaProperty(node)
    if (meta === "url" && !isBeside) replace(node, `${runtimeBinding}.url(${textOf(own)})`)
    if ((meta === "dirname" || meta === "filename") && !isBeside) {
      replace(node, `${runtimeBinding}.file(${textOf(meta === "dirname" ? folderOf(own) : own)})`)
    }
    const file = resolvedFile(resolveCall(node) ?? "", id)
    if (file !== undefined) {
      reads(file, id)
      replace(node, `${runtimeBinding}.file(${textOf(toDeployedPath(entryFolder, file))})`)
    }
    const name = Syntax.nameOf(node)
    const parent = around.at(-1)
    const isKey = parent?.["computed"] === false && (parent["property"] === node || parent["key"] === node)
    if ((name === "__dirname" || name === "__filename") && !isKey && !declared.has(name)) free.add(name)
  })
  for (const [i, { node, specifier }] of findCreatedRequires(program).entries()) {
    const found = await context.resolve(specifier, id, { kind: "require-call" })
    if (found === null || found.external !== false) continue
    heads.push(`import ${runtimeBinding}${i} from ${JSON.stringify(required + found.id)};`)
    replace(node, `${runtimeBinding}${i}()`)
  }
  for (const name of free) {
    heads.push(`var ${name} = ${runtimeBinding}.file(${textOf(name === "__dirname" ? folderOf(own) : own)});`)
  }
  if (edits.length === 0 && heads.length === 0) return undefined
  const importing = isModule(program)
    ? `import * as ${runtimeBinding} from "${runtime}";`
    : `var ${runtimeBinding} = require("${runtime}");`
  const start = source.startsWith("#!") ? source.indexOf("\n") + 1 : source.startsWith("\ufeff") ? 1 : 0
  return Syntax.edit(source, [{ start, end: start, text: importing + heads.join("") }, ...edits])
}

export const plugin = (options: Options): Plugin => ({
  name: "shoal-places",
  resolveId: {
    filter: { id: /^shoal:(?!named)/ },
    handler: (id) => ({ id: `\0${id}`, moduleSideEffects: false })
  },
  load: {
    filter: { id: /^\0shoal:(?!named)/ },
    handler: (id) => {
      if (id === `\0${runtime}`) return { code: runtimeCode, moduleType: "js" }
      const path = JSON.stringify(id.slice(required.length + 1))
      return { code: `module.exports = function() { return require(${path}) }`, moduleType: "js" }
    }
  },
  transform: {
    filter: {
      id: { exclude: /^\0/ },
      code: /__dirname|__filename|import\.meta\s*\.\s*(?:url|dirname|filename)\b|\bresolve\(\s*["'`]\.|createRequire/
    },
    async handler(source, id) {
      const code = await rewrite(this, options, { id: id.replace(/\?.*$/s, ""), source })
      return code === undefined ? null : { code, map: null }
    }
  }
})
