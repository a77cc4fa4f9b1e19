/** Reads facts from a project's modules without running them. */
import * as Path from "node:path"
import * as TextFile from "../os/text/TextFile.ts"
import * as Entry from "./Entry.ts"
import * as FileTree from "./FileTree.ts"
import * as Packages from "./Packages.ts"
import { Resolver } from "./Resolver.ts"
import * as Syntax from "./Syntax.ts"

/** Stands for a value that is only known once the code runs. */
export const computed: unique symbol = Symbol("computed")

export const maxModules = 1000

const textOf = (file: string): string => TextFile.decodeLossy(FileTree.read(file))

const valueOf = (node: unknown): unknown => {
  if (!Syntax.isNode(node)) return computed
  if (/^(?:TSAs|TSSatisfies|Parenthesized)Expression$/.test(node.type)) return valueOf(node["expression"])
  if (node.type === "ArrayExpression") return Syntax.nodesOf(node["elements"]).map(valueOf)
  if (node.type !== "ObjectExpression") return Syntax.text(node) ?? (node.type === "Literal" ? node["value"] : computed)
  return Object.fromEntries(
    Syntax.nodesOf(node["properties"]).map(({ key, value }) => [Syntax.keyOf(key) ?? "...", valueOf(value)])
  )
}

/** Returns the expression of each export, as far as it can be seen. `module.exports` counts as `default`. */
const exportsIn = (program: Syntax.Node): ReadonlyMap<string, unknown> => {
  const found = new Map<string, unknown>()
  const locals = new Map<string | undefined, unknown>()
  const declare = (node: unknown): ReadonlyArray<readonly [string | undefined, unknown]> => {
    if (!Syntax.isNode(node)) return []
    if (node.type === "FunctionDeclaration") return [[Syntax.nameOf(node["id"]), node]]
    return Syntax.nodesOf(node["declarations"]).map(({ id, init }) => [Syntax.nameOf(id), init])
  }
  for (const node of Syntax.nodesOf(program["body"])) {
    for (const [name, value] of declare(node["declaration"] ?? node)) locals.set(name, value)
    if (node.type === "ExportDefaultDeclaration") found.set("default", node["declaration"])
    if (node.type === "ExportAllDeclaration") found.set("*", undefined)
    if (node.type !== "ExportNamedDeclaration") continue
    for (const [name, value] of declare(node["declaration"])) if (name !== undefined) found.set(name, value)
    for (const { exported, local } of Syntax.nodesOf(node["specifiers"])) found.set(Syntax.keyOf(exported) ?? "", local)
  }
  Syntax.walk(program, ({ left, right, type }) => {
    const target = type === "AssignmentExpression" ? Syntax.qualifiedName(left) : undefined
    const name = /^(?:module\.)?exports\.([\w$]+)$/.exec(target ?? "")?.[1]
    if (name !== undefined) found.set(name, right)
    if (target !== "module.exports" || !Syntax.isNode(right)) return
    if (right.type !== "ObjectExpression") found.set("default", right)
    for (const { key, value } of Syntax.nodesOf(right["properties"])) found.set(Syntax.keyOf(key) ?? "*", value)
  })
  const resolve = (node: unknown): unknown => Syntax.nameOf(node) === undefined ? node : locals.get(Syntax.nameOf(node))
  return new Map(found.entries().map(([name, node]) => [name, resolve(node)]))
}

export interface Module {
  readonly text: string
  /** Whether it has an `export` statement. */
  readonly hasEsExports: boolean
  /** The names of the exports. Includes `*` if there may be others. */
  readonly names: ReadonlyArray<string>
  /** Returns an export's literal value, `computed`, or undefined if there is no such export. */
  readonly valueOf: (name: string) => unknown
  /** Returns an export's text, if it is a function literal. */
  readonly functionOf: (name: string) => string | undefined
  /** Returns the names of an exported function's parameters, or undefined if the export is not a function literal. */
  readonly parametersOf: (name: string) => ReadonlyArray<string> | undefined
}

export const parse = (text: string, file: string): Module => {
  const program = Syntax.parse(text, file)
  // The deploy reports the syntax error.
  const exports = program === undefined ? new Map([["*", undefined]]) : exportsIn(program)
  const literalOf = (name: string): Syntax.Node | undefined => {
    const node = exports.get(name)
    return Syntax.isNode(node) && "params" in node ? node : undefined
  }
  return {
    text,
    hasEsExports: Syntax.nodesOf(program?.["body"]).some(({ type }) => type.startsWith("Export")),
    names: [...exports.keys()],
    valueOf: (name) => exports.has(name) ? valueOf(exports.get(name)) : undefined,
    functionOf: (name) => literalOf(name) && text.slice(literalOf(name)?.start, literalOf(name)?.end),
    parametersOf: (name) =>
      literalOf(name) && Syntax.nodesOf(literalOf(name)?.["params"]).map((each) => Syntax.nameOf(each) ?? "")
  }
}

export const read = (file: string): Module => parse(textOf(file), file)

export interface Source {
  readonly file: string
  readonly text: string
  /** The specifiers that do not name one of the project's own files. */
  readonly packages: ReadonlyArray<string>
  /** The imported files that are not modules, such as JSON. */
  readonly data: ReadonlyArray<string>
}

/** Lists modules and the project's own modules that they import. */
export const reachedFrom = (files: ReadonlyArray<string>): ReadonlyArray<Source> => {
  const queue = new Set(files)
  const sources: Array<Source> = []
  const resolver = new Resolver("import")
  /** An alias or a workspace's package also leads to the project's own code. */
  const resolve = (file: string, specifier: string): string | undefined => {
    if (specifier.startsWith(".")) return Entry.resolveSource(Path.resolve(Path.dirname(file), specifier))
    const path = resolver.resolve(file, specifier)
    return path === undefined || Packages.isInstalled(path) ? undefined : Entry.resolveSource(path)
  }
  for (const file of queue.values().take(maxModules)) {
    const text = textOf(file)
    const specifiers = Syntax.imports(Syntax.parse(text, file))
      .filter(({ node }) => node["importKind"] !== "type").map(({ source }) => source.value)
    const packages: Array<string> = []
    const data: Array<string> = []
    for (const specifier of specifiers) {
      const target = resolve(file, specifier)
      if (target !== undefined) queue.add(target)
      else if (!specifier.startsWith(".")) packages.push(specifier)
      else data.push(resolver.resolve(file, specifier) ?? Path.resolve(Path.dirname(file), specifier))
    }
    sources.push({ file, text, packages, data })
  }
  return sources
}
