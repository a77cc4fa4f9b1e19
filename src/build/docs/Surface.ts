/** Reads the public API from the emitted declarations. It lists each module's exports, and finds undocumented ones and
 * types that public signatures use but users cannot import. Ignores internal declarations and other packages. */
import * as Path from "node:path"
import { childrenOf, isNode, type Node, parse } from "../Source.ts"

export type Files = ReadonlyMap<string, string>

/** Identifies a declaration. The name `*` refers to the whole module. */
export interface Place {
  readonly file: string
  readonly name: string
  /** The doc comment of a re-export. */
  readonly note?: string
}

interface Module {
  readonly text: string
  readonly imports: ReadonlyMap<string, Place>
  readonly exports: ReadonlyMap<string, Place>
  /** `export * from` */
  readonly passed: ReadonlyArray<string>
  readonly declarations: ReadonlyMap<string, ReadonlyArray<Declaration>>
}

export interface Declaration {
  readonly node: Node
  /** The leading doc comment. */
  readonly comment: string
}

/** A public export. A class and a type may share a name, and a function may have overloads. */
export interface Export {
  readonly name: string
  readonly place: Place
  readonly declarations: ReadonlyArray<Declaration>
}

interface Mention {
  readonly place: Place
  /** The member or whole declaration that is inlined. Undefined for a plain reference. */
  readonly inlined: string | undefined
}

const whole = "*"

export const keyOf = ({ file, name }: Place): string => `${file}#${name}`

/** Returns an identifier's name or a literal's text. */
export const nameOf = (node: unknown): string => {
  const name = isNode(node) ? node["name"] ?? node["value"] : undefined
  return typeof name === "string" ? name : ""
}

export const listOf = (value: unknown): ReadonlyArray<Node> => Array.isArray(value) ? value.filter(isNode) : []

/** Resolves an import in `from`. Returns undefined for external packages. */
const resolve = (from: string, source: unknown): string | undefined => {
  const specifier = nameOf(source)
  if (!specifier.startsWith(".")) return undefined
  return Path.posix.join(Path.posix.dirname(from), specifier).replace(/\.[jt]s$/, ".d.ts")
}

/** Returns the doc comment immediately before `start`. */
export const commentBefore = (text: string, start: number): string => {
  let end = start
  while (end > 0 && text.charCodeAt(end - 1) <= 32) end--
  const begin = text.lastIndexOf("/*", end - 2)
  return text.endsWith("*/", end) && text.startsWith("/**", begin) ? text.slice(begin, end) : ""
}

const namesOf = (node: Node): ReadonlyArray<string> =>
  node.type === "VariableDeclaration"
    ? listOf(node["declarations"]).map(({ id }) => nameOf(id))
    : [nameOf(node["id"])].filter((name) => name !== "")

const read = (file: string, text: string): Module => {
  const imports = new Map<string, Place>()
  const exports = new Map<string, Place>()
  const passed: Array<string> = []
  const declarations = new Map<string, Array<Declaration>>()
  const declare = (node: Node, start: number, exported: boolean): void => {
    for (const name of namesOf(node)) {
      declarations.set(name, [...declarations.get(name) ?? [], { node, comment: commentBefore(text, start) }])
      if (exported) exports.set(name, { file, name })
    }
  }
  const [program] = parse(text).nodes
  for (const node of listOf(program?.["body"])) {
    const from = resolve(file, node["source"])
    if (node.type === "ImportDeclaration") {
      if (from === undefined) continue
      for (const one of listOf(node["specifiers"])) {
        imports.set(nameOf(one["local"]), {
          file: from,
          name: one["imported"] === undefined ? "*" : nameOf(one["imported"])
        })
      }
    } else if (node.type === "ExportAllDeclaration") {
      if (from === undefined) continue
      if (isNode(node["exported"])) exports.set(nameOf(node["exported"]), { file: from, name: "*" })
      else passed.push(from)
    } else if (node.type === "ExportNamedDeclaration") {
      if (isNode(node["declaration"])) declare(node["declaration"], node.start, true)
      for (const one of listOf(node["specifiers"])) {
        const local = nameOf(one["local"])
        exports.set(
          nameOf(one["exported"]),
          from === undefined
            ? imports.get(local) ?? { file, name: local }
            : { file: from, name: local, note: commentBefore(text, one.start) }
        )
      }
    } else declare(node, node.start, false)
  }
  return { text, imports, exports, passed, declarations }
}

export class Surface {
  private readonly modules: ReadonlyMap<string, Module>
  /** Maps each importable declaration to its public name. */
  private readonly named = new Map<string, string>()
  /** Like `named`, but without the types that only an alias makes importable. */
  private readonly exported: ReadonlyMap<string, string>

  constructor(files: Files, entries: Readonly<Record<string, string>>) {
    this.modules = new Map(Array.from(files, ([file, text]) => [file, read(file, text)]))
    for (const [entry, file] of Object.entries(entries)) this.name(file, entry)
    this.exported = new Map(this.named)
    for (const [key, name] of this.named) this.alias(key, name)
  }

  /** Records a file's exports under `prefix`. */
  private name(file: string, prefix: string): void {
    for (const [name, place] of this.exportsOf(file)) {
      const end = this.follow(place)
      if (end === undefined) continue
      const shown = `${prefix}.${name}`
      if (this.named.has(keyOf(end))) continue
      this.named.set(keyOf(end), shown)
      if (end.name === "*") this.name(end.file, shown)
    }
  }

  private exportsOf(file: string): ReadonlyMap<string, Place> {
    const module = this.modules.get(file)
    if (module === undefined) return new Map()
    return new Map([...module.passed.flatMap((from) => [...this.exportsOf(from)]), ...module.exports])
  }

  /** Follows re-exports to the declaration. Returns undefined for external packages. */
  private follow(place: Place): Place | undefined {
    if (place.name === "*") return this.modules.has(place.file) ? place : undefined
    const next = this.exportsOf(place.file).get(place.name)
    return next === undefined || keyOf(next) === keyOf(place) ? place : this.follow(next)
  }

  /** `export type A = B` also makes B importable. */
  private alias(key: string, shown: string): void {
    for (const { node } of this.declarationsOf(key)) {
      const type = node["typeAnnotation"]
      if (node.type !== "TSTypeAliasDeclaration" || !isNode(type) || type.type !== "TSTypeReference") continue
      if (isNode(type["typeArguments"])) continue
      const target = this.target(fileOf(key), type["typeName"])
      if (target !== undefined && !this.named.has(keyOf(target))) this.named.set(keyOf(target), shown)
    }
  }

  textOf(file: string): string {
    return this.modules.get(file)?.text ?? ""
  }

  /** Returns a name under which users can import a declaration, such as `shoal.Leader.Term`. */
  publicName(place: Place): string | undefined {
    return this.isInternal(keyOf(place)) ? undefined : this.named.get(keyOf(place))
  }

  /** Whether only an alias makes a declaration importable. */
  isAliased(place: Place): boolean {
    return this.named.has(keyOf(place)) && !this.exported.has(keyOf(place))
  }

  /** Returns the declaration that a node refers to, unless it is outside this package. */
  referent(file: string, node: Node): Place | undefined {
    if (node.type === "TSTypeReference") return this.target(file, node["typeName"])
    if (node.type === "TSTypeQuery") return this.target(file, node["exprName"])
    if (node.type === "TSInterfaceHeritage") return this.target(file, node["expression"])
    if (node.type === "ClassDeclaration") return this.target(file, node["superClass"])
    if (node.type !== "TSImportType") return undefined
    const from = resolve(file, node["source"] ?? node["argument"])
    const path = isNode(node["qualifier"]) ? pathOf(node["qualifier"]) : []
    return from === undefined ? undefined : this.within({ file: from, name: "*" }, path)
  }

  declarationsOf(key: string): ReadonlyArray<Declaration> {
    return this.modules.get(fileOf(key))?.declarations.get(key.slice(key.indexOf("#") + 1)) ?? []
  }

  /** Resolves a qualified name such as `a.b.c` within this package. */
  private target(file: string, name: unknown): Place | undefined {
    const path: Array<string> = []
    let node = name
    while (isNode(node) && node.type !== "Identifier") {
      path.unshift(nameOf(node["right"] ?? node["property"]))
      node = node["left"] ?? node["object"]
    }
    const first = nameOf(node)
    const module = this.modules.get(file)
    const start = module?.imports.get(first) ??
      (module?.declarations.has(first) === true ? { file, name: first } : undefined)
    return start === undefined ? undefined : this.within(start, path)
  }

  private within(start: Place, path: ReadonlyArray<string>): Place | undefined {
    const place = this.follow(start)
    const [next, ...rest] = path
    if (place?.name !== "*" || next === undefined) return place
    return this.within({ file: place.file, name: next }, rest)
  }

  private isInternal(key: string): boolean {
    return this.declarationsOf(key).some(({ comment }) => comment.includes("@internal"))
  }

  /** Lists the types that users cannot import, with their locations and the exports that use them. */
  unnamed(): ReadonlyArray<string> {
    const found = new Map<string, string>()
    for (const [key, shown] of this.named) {
      if (this.isInternal(key)) continue
      const seen = new Set<string>()
      const look = (file: string, node: Node): void => {
        for (const { inlined, place } of this.mentions(file, node)) {
          const other = keyOf(place)
          if (seen.has(`${other} ${inlined}`) || this.named.has(other) || this.isInternal(other)) continue
          seen.add(`${other} ${inlined}`)
          if (inlined === undefined) found.set(other, found.get(other) ?? shown)
          else for (const part of this.partsOf(other, inlined)) look(place.file, part)
        }
      }
      for (const { node } of this.declarationsOf(key)) look(fileOf(key), node)
    }
    return Array.from(found, ([key, by]) => `${key.replace(".d.ts#", ".ts: ")} (mentioned by ${by})`).sort()
  }

  /** Returns a whole declaration, or only its members named `name`. */
  private partsOf(key: string, name: string): ReadonlyArray<Node> {
    const all = this.declarationsOf(key).map(({ node }) => node)
    if (name === whole) return all
    return all.flatMap(({ body }) => isNode(body) ? listOf(body["body"]) : []).filter(({ key }) => nameOf(key) === name)
  }

  /** Finds the local types that a declaration uses. Base types and indexed types count as part of it and need no
   * export. */
  private mentions(file: string, node: Node): ReadonlyArray<Mention> {
    const found: Array<Mention> = []
    const add = (place: Place | undefined, inlined?: string): void => {
      if (place !== undefined && place.name !== "*") found.push({ place, inlined })
    }
    const text = this.textOf(file)
    const visit = (node: Node): void => {
      if (isMember(node) && commentBefore(text, node.start).includes("@internal")) return
      const { indexType: index, objectType: object } = node
      if (node.type === "TSIndexedAccessType" && isNode(object) && isNode(index) && index.type === "TSLiteralType") {
        return add(this.target(file, object["typeName"]), nameOf(index["literal"]))
      }
      const isBase = node.type === "TSInterfaceHeritage" || node.type === "ClassDeclaration"
      add(this.referent(file, node), isBase ? whole : undefined)
      for (const child of childrenOf(node)) visit(child)
    }
    visit(node)
    return found
  }

  /** Lists a module's exports in source order, without the internal ones. */
  list(file: string): ReadonlyArray<Export> {
    return Array.from(this.exportsOf(file)).flatMap(([name, place]) => {
      const end = this.follow(place)
      if (end === undefined || this.isInternal(keyOf(end))) return []
      const declarations = this.declarationsOf(keyOf(end))
        .map(({ comment, node }) => ({ node, comment: place.note || comment }))
      return [{ name, place: end, declarations }]
    })
  }

  /** Lists the exports that users can import although they are marked as internal. */
  leaked(): ReadonlyArray<string> {
    return Array.from(this.exported).flatMap(([key, shown]) => this.isInternal(key) ? [shown] : []).sort()
  }

  /** Lists the exports that have no doc comment. */
  undocumented(): ReadonlyArray<string> {
    return Array.from(this.named).flatMap(([key, shown]) => {
      const all = this.declarationsOf(key)
      return all.length > 0 && all.every(({ comment }) => comment === "") ? [`${shown} (${fileOf(key)})`] : []
    })
  }
}

/** Checks whether a node is a member that can have its own doc comment. */
const isMember = ({ type }: Node): boolean =>
  type === "TSPropertySignature" || type === "TSMethodSignature" || type === "PropertyDefinition" ||
  type === "MethodDefinition" || type === "Identifier"

const fileOf = (key: string): string => key.slice(0, key.indexOf("#"))

const pathOf = (node: Node): ReadonlyArray<string> =>
  node.type === "Identifier" ? [nameOf(node)] : [
    ...isNode(node["left"]) ? pathOf(node["left"]) : [],
    nameOf(node["right"])
  ]
