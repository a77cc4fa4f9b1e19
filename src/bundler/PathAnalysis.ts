/** Statically evaluates path expressions, such as `path.join(__dirname, "views", name)`, to find the files that a
 * module reads.
 *
 * Evaluation stops at the first unknown segment and yields the directory before it. */
import * as Path from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import * as Syntax from "./Syntax.ts"

export interface PathValue {
  readonly path: string
  /** False if `path` is only a prefix, because the rest of the expression could not be evaluated. */
  readonly whole: boolean
  /** Whether to include the entire directory, even if it contains the module being analyzed. */
  readonly isWholeDirectory?: boolean
}

type Value = string | PathValue | undefined

const isPath = (value: Value): value is PathValue => typeof value === "object"

interface Scope {
  readonly file: string
  /** The assumed value of `process.cwd()`. */
  readonly cwd: string | undefined
  /** The initializers of variables that are never reassigned. */
  readonly values: ReadonlyMap<string, Syntax.Node>
  /** The variables being evaluated, to guard against circular definitions. */
  readonly open: Set<string>
}

const argumentsOf = (node: Syntax.Node): ReadonlyArray<Syntax.Node> =>
  Array.isArray(node["arguments"]) ? node["arguments"].filter(Syntax.isNode) : []

/** Returns `join` for both `path.join(...)` and `join(...)`. */
export const calledName = (node: Syntax.Node): string | undefined => {
  const callee = node["callee"]
  if (!Syntax.isNode(callee)) return undefined
  return callee.type === "MemberExpression" ? Syntax.nameOf(callee["property"]) : Syntax.nameOf(callee)
}

/** Returns `url` for `import.meta.url`. */
export const metaProperty = (node: Syntax.Node): string | undefined =>
  node.type === "MemberExpression" && Syntax.isNode(node["object"]) && node["object"].type === "MetaProperty"
    ? Syntax.nameOf(node["property"])
    : undefined

const evaluateJoin = (values: ReadonlyArray<Value>): Value => {
  const [first, ...rest] = values
  if (!isPath(first) || !first.whole) return first
  let path = first.path
  for (const value of rest) {
    if (typeof value !== "string") return { path, whole: false }
    path = Path.join(path, value)
  }
  return { path, whole: true }
}

/** Evaluates string concatenation. An unknown suffix truncates the path to its last complete directory. */
const evaluateConcat = (values: ReadonlyArray<Value>): Value => {
  const [first, ...rest] = values
  if (!isPath(first) || !first.whole) {
    return values.every((value) => typeof value === "string")
      ? values.join("")
      : first
  }
  let path = first.path
  for (const value of rest) {
    if (typeof value !== "string") {
      return { path: /[\\/]$/.test(path) ? path.replace(/[\\/]$/, "") : Path.dirname(path), whole: false }
    }
    path += value
  }
  return { path: Path.normalize(path).replace(/(?<=.)[\\/]$/, ""), whole: true }
}

const evaluateUrl = ([relative, base]: ReadonlyArray<Value>): Value => {
  if (!isPath(base) || !base.whole) return base === undefined && isPath(relative) ? relative : undefined
  if (typeof relative !== "string") return { path: Path.dirname(base.path), whole: false }
  const url = URL.canParse(relative, pathToFileURL(base.path)) ? new URL(relative, pathToFileURL(base.path)) : undefined
  return url?.protocol === "file:" ? { path: fileURLToPath(url).replace(/(?<=.)\/$/, ""), whole: true } : undefined
}

const evaluateCall = (node: Syntax.Node, scope: Scope): Value => {
  const values = argumentsOf(node).map((argument) => evaluate(argument, scope))
  const [first] = values
  switch (calledName(node)) {
    case "join":
    case "resolve":
      return evaluateJoin(values)
    case "cwd":
      return scope.cwd === undefined ? undefined : { path: scope.cwd, whole: true }
    case "dirname":
      return isPath(first) && first.whole ? { path: Path.dirname(first.path), whole: true } : first
    case "normalize":
    case "fileURLToPath":
    case "pathToFileURL":
    case "String":
      return first
    case "concat":
    case "toString": {
      const callee = node["callee"]
      const text = Syntax.isNode(callee) && Syntax.isNode(callee["object"])
        ? evaluate(callee["object"], scope)
        : undefined
      return evaluateConcat([text, ...values])
    }
    default:
      return undefined
  }
}

const evaluateName = (name: string, scope: Scope): Value => {
  const { file, open, values } = scope
  const defined = values.get(name)
  if (defined !== undefined) {
    if (open.has(name)) return undefined
    open.add(name)
    const value = evaluate(defined, scope)
    open.delete(name)
    return value
  }
  if (name === "__dirname") return { path: Path.dirname(file), whole: true }
  return name === "__filename" ? { path: file, whole: true } : undefined
}

const evaluate = (node: Syntax.Node, scope: Scope): Value => {
  const text = Syntax.text(node)
  if (text !== undefined) return text
  switch (node.type) {
    case "Identifier":
      return evaluateName(Syntax.nameOf(node) ?? "", scope)
    case "MemberExpression": {
      const meta = metaProperty(node)
      if (meta !== undefined) {
        return evaluateName(meta === "dirname" ? "__dirname" : "__filename", { ...scope, values: new Map() })
      }
      const property = Syntax.nameOf(node["property"])
      return Syntax.isNode(node["object"]) && (property === "href" || property === "pathname")
        ? evaluate(node["object"], scope)
        : undefined
    }
    case "NewExpression":
      return calledName(node) === "URL" ? evaluateUrl(argumentsOf(node).map((one) => evaluate(one, scope))) : undefined
    case "CallExpression":
      return evaluateCall(node, scope)
    case "BinaryExpression":
      return node["operator"] === "+"
        ? evaluateConcat(
          [node["left"], node["right"]].map((side) => Syntax.isNode(side) ? evaluate(side, scope) : undefined)
        )
        : undefined
    case "LogicalExpression":
    case "ConditionalExpression":
      // Such an expression is usually a setting with a default, so use the first branch that can be evaluated.
      return [node["left"], node["right"], node["consequent"], node["alternate"]].filter(Syntax.isNode)
        .map((side) => evaluate(side, scope)).find((value) => value !== undefined)
    case "TemplateLiteral": {
      const quasis = (Array.isArray(node["quasis"]) ? node["quasis"] : []).map((one) => String(one.value?.cooked ?? ""))
      const inner = (Array.isArray(node["expressions"]) ? node["expressions"] : []).filter(Syntax.isNode)
      const parts = quasis.flatMap((text, i): ReadonlyArray<Value> => {
        const expression = inner[i]
        return expression === undefined ? [text] : [text, evaluate(expression, scope)]
      })
      return evaluateConcat(parts[0] === "" ? parts.slice(1) : parts)
    }
    default:
      return undefined
  }
}

/** Returns the initializer of each variable that is declared once and never reassigned. */
export const valuesOf = (program: Syntax.Node): ReadonlyMap<string, Syntax.Node> => {
  const values = new Map<string, Syntax.Node>()
  const changed = new Set<string>()
  Syntax.walk(program, (node) => {
    const name = Syntax.nameOf(node.type === "VariableDeclarator" ? node["id"] : node["left"])
    if (name === undefined) return
    const value = node["init"]
    if (node.type === "VariableDeclarator" && Syntax.isNode(value) && !values.has(name)) values.set(name, value)
    else if (node.type === "VariableDeclarator" || node.type === "AssignmentExpression") changed.add(name)
  })
  for (const name of changed) values.delete(name)
  return values
}

const pathExpressionTypes = new Set(["CallExpression", "NewExpression", "BinaryExpression", "TemplateLiteral"])

/** Matches the names of files that code from compilers such as Emscripten loads from a directory computed at
 * runtime. */
const companion = /^[^\\/]+\.(?:wasm|data|mem)$/

/** Detects uses of a whole directory, such as `express.static(__dirname)` and `path.resolve(__dirname)`. */
const findDirectoryUse = (node: Syntax.Node, scope: Scope): Value => {
  const [first, ...rest] = argumentsOf(node)
  const name = node.type === "CallExpression" ? calledName(node) ?? "" : ""
  const isWholeDirectory = /^(?:static|serveStatic)$/.test(name) ||
    (/^(?:join|resolve)$/.test(name) && rest.length === 0)
  const value = first === undefined || !isWholeDirectory ? undefined : evaluate(first, scope)
  return isPath(value) && value.whole ? { ...value, isWholeDirectory: true } : undefined
}

export const find = (program: Syntax.Node, file: string, cwd?: string): ReadonlyArray<PathValue> => {
  const scope: Scope = { file, cwd, values: valuesOf(program), open: new Set() }
  const found: Array<PathValue> = []
  let done = -1
  Syntax.walk(program, (node) => {
    const text = Syntax.text(node) ?? ""
    if (companion.test(text)) found.push({ path: Path.join(Path.dirname(file), text), whole: true })
    if (node.start < done || !pathExpressionTypes.has(node.type)) return
    const value = findDirectoryUse(node, scope) ?? evaluate(node, scope)
    if (!isPath(value)) return
    found.push(value)
    done = node.end // skip its subexpressions
  })
  return found
}
