/** Parses a source file with rolldown and extracts what the architecture rules need. */
import { parseSync } from "rolldown/utils"

export interface Node {
  readonly type: string
  readonly start: number
  readonly end: number
  readonly [key: string]: unknown
}

export interface Import {
  readonly specifier: string
  /** True for `import()` and `new URL(…, import.meta.url)`. */
  readonly lazy: boolean
}

export interface FunctionSize {
  readonly line: number
  /** The function's lines of code, excluding nested functions. */
  readonly ownLines: number
}

export interface Source {
  /** The lines of code, without comments and blank lines. */
  readonly lines: number
  /** The comment the file opens with, or an empty string. */
  readonly header: string
  readonly errors: ReadonlyArray<string>
  readonly imports: ReadonlyArray<Import>
  readonly functions: ReadonlyArray<FunctionSize>
  readonly nodes: ReadonlyArray<Node>
  readonly lineOf: (node: Node) => number
}

export const isNode = (value: unknown): value is Node =>
  typeof value === "object" && value !== null && "type" in value && typeof value.type === "string"

export const childrenOf = (node: Node): ReadonlyArray<Node> =>
  Object.values(node).flatMap((value) => Array.isArray(value) ? value.filter(isNode) : isNode(value) ? [value] : [])

const isFunction = (node: Node): boolean =>
  node.type === "FunctionDeclaration" || node.type === "FunctionExpression" || node.type === "ArrowFunctionExpression"

const literal = (node: unknown): string | undefined =>
  isNode(node) && node.type === "Literal" && typeof node["value"] === "string" ? node["value"] : undefined

const isModuleUrl = (node: Node): boolean =>
  node.type === "NewExpression" && isNode(node["callee"]) && node["callee"]["name"] === "URL"

const importOf = (node: Node): Import | undefined => {
  const from = (source: unknown, lazy: boolean): Import | undefined => {
    const specifier = literal(source)
    return specifier === undefined ? undefined : { specifier, lazy }
  }
  switch (node.type) {
    case "ImportDeclaration":
    case "ExportAllDeclaration":
    case "ExportNamedDeclaration":
    case "TSImportType":
      return from(node["source"], false)
    case "ImportExpression":
      return from(node["source"], true)
    case "NewExpression": {
      const target = isModuleUrl(node) && Array.isArray(node["arguments"])
        ? from(node["arguments"][0], true)
        : undefined
      return target?.specifier.startsWith(".") === true ? target : undefined
    }
    default:
      return undefined
  }
}

const lineFinder = (text: string): (offset: number) => number => {
  const starts = [0]
  for (let i = text.indexOf("\n"); i >= 0; i = text.indexOf("\n", i + 1)) starts.push(i + 1)
  return (offset) => starts.findLastIndex((start) => start <= offset) + 1
}

/** Returns the number of code lines up to each line, counted from 1. */
const countCode = (text: string, comments: ReadonlyArray<Pick<Node, "end" | "start">>): ReadonlyArray<number> => {
  let code = ""
  let offset = 0
  for (const { end, start } of comments) {
    code += text.slice(offset, start) + text.slice(start, end).replace(/[^\n]+/g, "")
    offset = end
  }

  let count = 0
  return [0, ...(code + text.slice(offset)).split("\n").map((line) => line.trim() === "" ? count : ++count)]
}

const parsed = new Map<string, Source>()

export const parse = (text: string): Source => {
  const known = parsed.get(text)
  if (known !== undefined) return known
  const body = text.replace(/^#!.*/, (line) => " ".repeat(line.length))
  const result = parseSync("source.ts", body)
  const lineAt = lineFinder(text)
  const codeLines = countCode(body, result.comments)
  const codeLineAt = (offset: number): number => codeLines[lineAt(offset)] ?? 0
  const nodes: Array<Node> = []
  const functions: Array<FunctionSize> = []
  const visit = (node: Node): number => {
    nodes.push(node)
    let nested = 0
    for (const child of childrenOf(node)) nested += visit(child)
    if (!isFunction(node)) return nested
    const span = codeLineAt(node.end - 1) - codeLineAt(node.start)
    functions.push({ line: lineAt(node.start), ownLines: span + 1 - nested })
    return span
  }
  // The parser types its tree as a union of every node; the rules only need the shape all nodes share.
  const program: unknown = result.program
  if (isNode(program)) visit(program)
  const comment = result.comments[0]
  const source: Source = {
    lines: codeLines.at(-1) ?? 0,
    header: comment !== undefined && body.slice(0, comment.start).trim() === "" ? comment.value : "",
    errors: result.errors.map((error) => error.message),
    imports: nodes.flatMap((node) => importOf(node) ?? []),
    functions,
    nodes,
    lineOf: (node) => lineAt(node.start)
  }
  parsed.set(text, source)
  return source
}
