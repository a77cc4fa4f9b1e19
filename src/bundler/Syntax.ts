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
  readonly source: Literal
  readonly attributes: ReadonlyMap<string, string>
}

export const isNode = (value: unknown): value is Node =>
  typeof value === "object" && value !== null && "type" in value && typeof value.type === "string"

const childrenOf = (node: Node): ReadonlyArray<Node> =>
  Object.values(node).flatMap((value) => Array.isArray(value) ? value.filter(isNode) : isNode(value) ? [value] : [])

/** Parses a module. Returns undefined if there is a syntax error, which rolldown reports later. */
export const parse = (source: string, file: string): Node | undefined => {
  const { errors, program } = parseSync(file.replace(/\?.*$/s, ""), source)
  return errors.length === 0 && isNode(program) ? program : undefined
}

/** Visits each node in preorder, passing its ancestors from the root down. */
export const walk = (root: Node, visit: (node: Node, around: ReadonlyArray<Node>) => void): void => {
  const around: Array<Node> = []
  const enter = (node: Node): void => {
    visit(node, around)
    around.push(node)
    for (const child of childrenOf(node)) enter(child)
    around.pop()
  }
  enter(root)
}

export const text = (node: unknown): string | undefined => {
  if (!isNode(node)) return undefined
  if (node.type === "Literal") return typeof node["value"] === "string" ? node["value"] : undefined
  if (node.type !== "TemplateLiteral" || !Array.isArray(node["quasis"]) || node["quasis"].length !== 1) return undefined
  const [{ value }] = node["quasis"]
  return typeof value?.cooked === "string" ? value.cooked : undefined
}

export const literal = (node: unknown): Literal | undefined => {
  const value = text(node)
  return value === undefined || !isNode(node) ? undefined : { value, start: node.start, end: node.end }
}

export const nameOf = (node: unknown): string | undefined =>
  isNode(node) && node.type === "Identifier" && typeof node["name"] === "string" ? node["name"] : undefined

const keyOf = (node: unknown): string | undefined => nameOf(node) ?? text(node)

const pairs = (list: unknown): ReadonlyArray<readonly [string, string]> =>
  (Array.isArray(list) ? list.filter(isNode) : []).flatMap(({ key, value }) => {
    const [name, content] = [keyOf(key), text(value)]
    return name === undefined || content === undefined ? [] : [[name, content] as const]
  })

/** Reads the attributes of a dynamic import, such as `{ with: { type: "text" } }`. */
const optionsOf = (node: unknown): ReadonlyArray<readonly [string, string]> => {
  if (!isNode(node) || !Array.isArray(node["properties"])) return []
  const found = node["properties"].filter(isNode).find(({ key }) => keyOf(key) === "with")
  return isNode(found?.["value"]) ? pairs(found["value"]["properties"]) : []
}

/** Lists the static and dynamic imports that have attributes. */
export const imports = (source: string, file: string): ReadonlyArray<Import> => {
  const program = parse(source, file)
  const found: Array<Import> = []
  if (program === undefined) return found
  walk(program, (node) => {
    const path = literal(node["source"])
    const attributes = node.type === "ImportExpression" ? optionsOf(node["options"]) : pairs(node["attributes"])
    if (path !== undefined && attributes.length > 0) found.push({ source: path, attributes: new Map(attributes) })
  })
  return found
}

/** Lists the specifiers that a module imports or requires, excluding type imports. */
export const dependencies = (source: string, file: string): ReadonlyArray<string> => {
  const program = parse(source, file)
  const found = new Set<string>()
  if (program === undefined) return []
  walk(program, (node) => {
    const isRequire = node.type === "CallExpression" && nameOf(node["callee"]) === "require"
    const name = text(isRequire && Array.isArray(node["arguments"]) ? node["arguments"][0] : node["source"])
    if (name !== undefined && node["importKind"] !== "type" && node["exportKind"] !== "type") found.add(name)
  })
  return [...found]
}

/** Checks whether `specifier` is only loaded inside `try` blocks. */
export const isGuarded = (source: string, file: string, specifier: string): boolean => {
  const program = parse(source, file)
  let isOpen = program === undefined
  if (program !== undefined) {
    walk(program, (node, around) => {
      const argument = node.type === "CallExpression" && Array.isArray(node["arguments"])
        ? node["arguments"][0]
        : node["source"]
      if (text(argument) !== specifier) return
      const path = [...around, node]
      if (!path.some((one, i) => one.type === "TryStatement" && one["block"] === path[i + 1])) isOpen = true
    })
  }
  return !isOpen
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
