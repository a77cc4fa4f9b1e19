/** Reads the manual, and the source facts that are not available as runtime data. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { isNode, type Node, parse } from "../Source.ts"

export const root: string = Path.resolve(import.meta.dirname, "../../..")

export const read = (path: string): string => Fs.readFileSync(Path.resolve(root, path), "utf8")

export const list = (directory: string, extension: string): ReadonlyArray<string> =>
  Fs.readdirSync(Path.join(root, directory), { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(extension)).map((path) => `${directory}/${path}`).sort()

export const pages: ReadonlyArray<string> = ["README.md", ...list("docs", ".md")]

export const parseDirectory = (directory: string): ReadonlyArray<Node> =>
  list(directory, ".ts").flatMap((file) => parse(read(file)).nodes)

export const children = (node: unknown, key: string): ReadonlyArray<Node> =>
  isNode(node) ? [node[key]].flat().filter(isNode) : []

/** The name of an identifier, or the last name in a member access. */
export const nameOf = (node: unknown): string =>
  !isNode(node) ? "" : typeof node["name"] === "string" ? node["name"] : nameOf(node["property"])

/** The constants that an expression can evaluate to, as text. */
export const constants = (node: unknown): ReadonlyArray<string> => {
  if (!isNode(node)) return []
  if (node.type === "ConditionalExpression") return [node["consequent"], node["alternate"]].flatMap(constants)
  return node.type === "Literal" ? [String(node["value"])] : []
}

/** The constant values of a property in an object literal. */
export const property = (object: Node, name: string): ReadonlyArray<string> =>
  constants(children(object, "properties").find((field) => nameOf(field["key"]) === name)?.["value"])

/** The name and JSDoc of each field of an interface. */
export const documentedFields = (file: string, name: string): ReadonlyArray<readonly [string, string]> => {
  const text = read(file)
  const body = parse(text).nodes.find((node) => node.type === "TSInterfaceDeclaration" && nameOf(node["id"]) === name)
    ?.["body"]
  if (!isNode(body)) throw new Error(`${file} has no interface ${name}`)
  return children(body, "body").map((field, i, fields) => {
    const comment = text.slice(fields[i - 1]?.end ?? body.start + 1, field.start)
    return [nameOf(field["key"]), comment.replace(/\/\*\*|\*\/|^\s*\*(?!\/)/gm, "").replace(/\s+/g, " ").trim()]
  })
}
