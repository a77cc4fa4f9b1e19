/** Helpers for parsing, searching and editing source code. */
import { parseSync } from "rolldown/utils"

export interface Node {
  readonly type: string
  readonly start: number
  readonly end: number
  readonly [key: string]: unknown
}

export interface Edit {
  readonly start: number
  readonly end: number
  readonly text: string
}

export interface Literal {
  readonly value: string
  readonly start: number
  readonly end: number
}

export interface Import {
  readonly node: Node
  readonly source: Literal
  readonly attributes: ReadonlyMap<string, string>
  /** Whether the import is inside a `try` block. */
  readonly isGuarded: boolean
}

export const isNode = (value: unknown): value is Node =>
  typeof value === "object" && value !== null && "type" in value && typeof value.type === "string"

/** Parses a module. Returns undefined if there is a syntax error, which rolldown reports later. */
export const parse = (source: string, file: string): Node | undefined => {
  for (const options of [{}, { sourceType: "commonjs" }] as const) {
    const { errors, program } = parseSync(file.replace(/\?.*$/s, ""), source, options)
    if (errors.length === 0 && isNode(program)) return program
  }
  return undefined
}

/** Replaces each comment with a space. */
export const withoutComments = (source: string, file: string): string =>
  edit(source, parseSync(file, source).comments.map(({ end, start }) => ({ start, end, text: " " })))

/** Visits each node in preorder, passing its ancestors from the root down. */
export const walk = (root: Node, visit: (node: Node, around: ReadonlyArray<Node>) => void): void => {
  const around: Array<Node> = []
  const enter = (node: Node): void => {
    visit(node, around)
    around.push(node)
    for (const key in node) {
      const value = node[key]
      if (isNode(value)) enter(value)
      else if (Array.isArray(value)) {
        for (const child of value) if (isNode(child)) enter(child)
      }
    }
    around.pop()
  }
  enter(root)
}

export const text = (node: unknown): string | undefined => {
  if (!isNode(node)) return undefined
  if (node.type === "Literal") return typeof node["value"] === "string" ? node["value"] : undefined
  const [only, ...others] = node.type === "TemplateLiteral" ? nodesOf(node["quasis"]) : []
  return only === undefined || others.length > 0 ? undefined : templateText(only)
}

/** Returns one of the literal parts of a template. */
export const templateText = ({ value }: Node): string | undefined =>
  typeof value === "object" && value !== null && "cooked" in value && typeof value.cooked === "string"
    ? value.cooked
    : undefined

const literal = (node: unknown): Literal | undefined => {
  const value = text(node)
  return value === undefined || !isNode(node) ? undefined : { value, start: node.start, end: node.end }
}

export const nameOf = (node: unknown): string | undefined =>
  isNode(node) && node.type === "Identifier" && typeof node["name"] === "string" ? node["name"] : undefined

export const keyOf = (node: unknown): string | undefined => nameOf(node) ?? text(node)

const pairs = (list: unknown): ReadonlyArray<readonly [string, string]> =>
  (Array.isArray(list) ? list.filter(isNode) : []).flatMap(({ key, value }) => {
    const name = keyOf(key)
    const content = text(value)
    return name === undefined || content === undefined ? [] : [[name, content] as const]
  })

/** Reads the attributes of a dynamic import, such as `{ with: { type: "text" } }`. */
const optionsOf = (node: unknown): ReadonlyArray<readonly [string, string]> => {
  if (!isNode(node) || !Array.isArray(node["properties"])) return []
  const found = node["properties"].filter(isNode).find(({ key }) => keyOf(key) === "with")
  return isNode(found?.["value"]) ? pairs(found["value"]["properties"]) : []
}

export const nodesOf = (list: unknown): ReadonlyArray<Node> => Array.isArray(list) ? list.filter(isNode) : []

export const argumentsOf = (node: Node | undefined): ReadonlyArray<Node> => nodesOf(node?.["arguments"])

/** Returns `join` for both `path.join(...)` and `join(...)`. */
export const calledName = (node: Node | undefined): string | undefined => {
  const callee = node?.["callee"]
  return isNode(callee) && callee.type === "MemberExpression" ? nameOf(callee["property"]) : nameOf(callee)
}

/** Returns the source text of a name such as `process.cwd` or `import.meta.url`. */
export const qualifiedName = (node: unknown): string | undefined => {
  if (!isNode(node)) return undefined
  if (node.type === "MetaProperty") return `${nameOf(node["meta"])}.${nameOf(node["property"])}`
  if (node.type !== "MemberExpression") return nameOf(node)?.replace(/^__require$/, "require")
  const owner = node["computed"] === true ? undefined : qualifiedName(node["object"])
  return owner === undefined ? undefined : `${owner}.${nameOf(node["property"])}`
}

/** Whether an identifier is a property name rather than a variable. */
export const isKey = (node: Node, parent: Node | undefined): boolean =>
  parent?.["computed"] === false && (parent["property"] === node || parent["key"] === node)

/** Returns the directory that a template starts with, such as `./pages/` for `./pages/${name}.html`. */
export const templatePrefix = (node: Node): string | undefined => {
  const [first] = node.type === "TemplateLiteral" && Array.isArray(node["quasis"]) ? node["quasis"] : []
  return /^.*\//.exec(first?.value?.cooked ?? "")?.[0]
}

/** Returns the specifier of an import, a re-export or a `require` call. It is not necessarily a string literal. */
export const specifierOf = (node: Node): Node | undefined => {
  if (node.type === "CallExpression") {
    return qualifiedName(node["callee"]) === "require"
      ? argumentsOf(node)[0]
      : undefined
  }
  return /^(?:Import|Export)/.test(node.type) && isNode(node["source"]) ? node["source"] : undefined
}

/** Lists the imports, re-exports and `require` calls whose specifiers are string literals. */
export const imports = (program: Node | undefined): ReadonlyArray<Import> => {
  const found: Array<Import> = []
  if (program === undefined) return found
  walk(program, (node, around) => {
    const source = literal(specifierOf(node))
    if (source === undefined) return
    const attributes = node.type === "ImportExpression" ? optionsOf(node["options"]) : pairs(node["attributes"])
    const isGuarded = around.some((one, at) => one.type === "TryStatement" && one["block"] === around[at + 1])
    found.push({ node, source, attributes: new Map(attributes), isGuarded })
  })
  return found
}

export const isModule = (program: Node): boolean =>
  nodesOf(program["body"]).some(({ type }) => /^(?:Import|Export)\w*Declaration$/.test(type))

/** Whether an identifier is part of a declaration, an import or a parameter list. */
export const isBinding = (node: Node, around: ReadonlyArray<Node>): boolean =>
  around.some((outer, at) => {
    const inner = around[at + 1] ?? node
    return [outer["id"], outer["local"], outer["param"], ...nodesOf(outer["params"])].includes(inner)
  })

/** Returns the subset of `names` that a module uses without declaring them. A name that the module tests with
 * `typeof` counts only if `withTested` is set. */
export const freeVariables = (
  program: Node,
  names: ReadonlyArray<string>,
  withTested = false
): ReadonlyArray<string> => {
  const used = new Set<string>()
  const handled = new Set<string>()
  walk(program, (node, around) => {
    const name = nameOf(node)
    const parent = around.at(-1)
    if (name === undefined || !names.includes(name) || parent === undefined) return
    if (isBinding(node, around) || (!withTested && parent["operator"] === "typeof")) handled.add(name)
    else if (!isKey(node, parent) || parent["shorthand"] === true) used.add(name)
  })
  return [...used].filter((name) => !handled.has(name))
}

/** Returns an edit that inserts code at the top of a module without changing its line numbers. */
export const prepend = (source: string, text: string): Edit => {
  const start = /^(?:#!.*\r?\n|\ufeff)?/.exec(source)?.[0].length ?? 0
  return { start, end: start, text }
}

/** Checks whether `specifier` is only loaded inside `try` blocks. */
export const isGuarded = (source: string, file: string, specifier: string): boolean => {
  const program = parse(source, file)
  return program !== undefined && imports(program).every((one) => one.source.value !== specifier || one.isGuarded)
}

/** Applies the edits to `source`. An edit that is nested inside another edit is skipped. */
export const edit = (source: string, edits: ReadonlyArray<Edit>): string => {
  let changed = ""
  let at = 0
  for (const { end, start, text } of [...edits].sort((a, b) => a.start - b.start || b.end - a.end)) {
    if (start < at) continue
    changed += source.slice(at, start) + text
    at = end
  }
  return changed + source.slice(at)
}

const functions = new Set(["FunctionDeclaration", "FunctionExpression", "ArrowFunctionExpression"])

/** Checks whether a position (1-based line, 0-based column) is inside a function or a `try` block. */
export const isDeferred = (source: string, file: string, place: { readonly line: number; readonly column: number }) => {
  const program = parse(source, file)
  if (program === undefined) return false
  let offset = 0
  for (let line = 1; line < place.line; line++) offset = source.indexOf("\n", offset) + 1
  offset += place.column
  let deferred = false
  walk(program, (node, around) => {
    const parent = around.at(-1)
    const guarded = parent?.type === "TryStatement" && parent["block"] === node
    if ((guarded || functions.has(node.type)) && node.start <= offset && offset < node.end) deferred = true
  })
  return deferred
}
