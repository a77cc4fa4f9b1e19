/** Prints a declaration as users see it: with its inherited members, and with the names that they can import. */
import { childrenOf, isNode, type Node } from "../Source.ts"
import { commentBefore, keyOf, listOf, nameOf, type Place, type Surface } from "./Surface.ts"

interface Scope {
  readonly file: string
  /** The arguments for the type parameters of an inlined declaration. */
  readonly types?: ReadonlyMap<string, string>
  /** Prints each schema as the type of its values. */
  readonly isPlain?: boolean
}

interface Member {
  readonly name: string
  readonly node: Node
  readonly scope: Scope
}

const childOf = (node: Node | undefined, key: string): Node | undefined => {
  const child = node?.[key]
  return isNode(child) ? child : undefined
}

const argumentsOf = (node: Node): ReadonlyArray<Node> => listOf(childOf(node, "typeArguments")?.["params"])

const plainTypes: Readonly<Record<string, (first: string, second: string) => string>> = {
  "Schema.$Array": (item) => `ReadonlyArray<${item}>`,
  "Schema.Boolean": () => "boolean",
  "Schema.brand": (type) => type,
  "Schema.Defect": () => "unknown",
  "Schema.Finite": () => "number",
  "Schema.Int": () => "number",
  "Schema.Literals": (tuple) => tuple.replace(/^readonly \[|\]$/g, "").replaceAll(`", "`, `" | "`),
  "Schema.NullOr": (type) => `${type} | null`,
  "Schema.Number": () => "number",
  "Schema.optionalKey": (type) => type,
  "Schema.String": () => "string",
  "Schema.Struct": (fields) => fields,
  "Schema.TaggedStruct": (tag, fields) => fields.replace(/^\{\n?/, `{\n    readonly _tag: ${tag};\n`),
  "Schema.UndefinedOr": (type) => `${type} | undefined`
}

export class Printer {
  readonly #surface: Surface
  readonly #label: (place: Place) => string

  /** `label` names each declaration of this package that the result refers to. */
  constructor(surface: Surface, label: (place: Place) => string) {
    this.#surface = surface
    this.#label = label
  }

  print(node: Node, scope: Scope): string {
    if (node.type === "TSInterfaceDeclaration") return this.#interface(node, scope)
    if (node.type === "ClassDeclaration") return this.#class(node, scope)
    if (node.type === "TSTypeAliasDeclaration") return this.#alias(node, scope)
    return this.#indexed(node, scope) ?? this.#reference(node, scope) ??
      (scope.isPlain === true ? this.#plain(node, scope) : undefined) ?? this.#verbatim(node, scope)
  }

  #source(node: Node | undefined, { file }: Scope): string {
    return node === undefined ? "" : this.#surface.textOf(file).slice(node.start, node.end)
  }

  #child(node: Node | undefined, key: string, scope: Scope): string {
    const child = childOf(node, key)
    return child === undefined ? "" : this.print(child, scope)
  }

  /** Keeps the node's own text, and prints its children. */
  #verbatim(node: Node, scope: Scope): string {
    const text = this.#surface.textOf(scope.file)
    let printed = ""
    let at = node.start
    for (const child of childrenOf(node).toSorted((a, b) => a.start - b.start)) {
      if (child.start < at) continue
      printed += text.slice(at, child.start) + this.print(child, scope)
      at = child.end
    }
    return printed + text.slice(at, node.end)
  }

  #reference(node: Node, scope: Scope): string | undefined {
    const argument = scope.types?.get(nameOf(node["typeName"]))
    const place = this.#surface.referent(scope.file, node)
    if (argument !== undefined || place === undefined) return argument
    const operator = node.type === "TSTypeQuery" ? "typeof " : ""
    const property = /\.(?:Type|Encoded)$/.exec(this.#source(childOf(node, "exprName"), scope))?.[0] ?? ""
    return operator + this.#label(place) + property + this.#child(node, "typeArguments", scope)
  }

  /** Replaces `A["b"]` with the member's type if users cannot import `A`. */
  #indexed(node: Node, scope: Scope): string | undefined {
    const object = childOf(node, "objectType")
    const place = object && this.#surface.referent(scope.file, object)
    if (object === undefined || place === undefined || this.#surface.publicName(place) !== undefined) return undefined
    const key = nameOf(childOf(node, "indexType")?.["literal"])
    const member = this.#membersOf(object, scope)?.find(({ name }) => name === key)
    return member && this.#child(childOf(member.node, "typeAnnotation"), "typeAnnotation", member.scope)
  }

  #plain(node: Node, scope: Scope): string | undefined {
    if (node.type === "TSPropertySignature" && /^[\w ]+: Schema\.optionalKey</.test(this.#source(node, scope))) {
      return this.#verbatim(node, scope).replace(":", "?:")
    }
    const name = this.#source(childOf(node, "typeName"), scope)
    if (!name.startsWith("Schema.")) return undefined
    const convert = plainTypes[name]
    if (convert === undefined) throw new Error(`${scope.file}: add ${name} to the printer's plain types`)
    const [first = "", second = ""] = argumentsOf(node).map((argument) => this.print(argument, scope))
    return convert(first, second)
  }

  /** Lists the members of a referenced interface, also inside `Omit`. Returns undefined for other types. */
  #membersOf(reference: Node, scope: Scope): ReadonlyArray<Member> | undefined {
    const [base, keys] = argumentsOf(reference)
    if (base !== undefined && this.#source(reference, scope).startsWith("Omit<")) {
      return this.#membersOf(base, scope)?.filter(({ name }) => !this.#source(keys, scope).includes(`"${name}"`))
    }
    const place = this.#surface.referent(scope.file, reference)
    const node = place &&
      this.#surface.declarationsOf(keyOf(place)).find(({ node }) => node.type === "TSInterfaceDeclaration")?.node
    if (place === undefined || node === undefined) return undefined
    const types = listOf(childOf(node, "typeParameters")?.["params"]).map((parameter, at): [string, string] => {
      const given = argumentsOf(reference)[at]
      return [nameOf(parameter["name"]), given ? this.print(given, scope) : this.#child(parameter, "default", place)]
    })
    const { bases, members } = this.#flatten(node, { file: place.file, types: new Map(types) })
    return bases.length === 0 ? members : undefined
  }

  /** Returns an interface's members, starting with the inherited ones, and the bases that cannot be inlined. */
  #flatten(node: Node, scope: Scope): { readonly bases: ReadonlyArray<Node>; readonly members: ReadonlyArray<Member> } {
    const own = listOf(childOf(node, "body")?.["body"]).map((node) => ({ name: nameOf(node["key"]), node, scope }))
    const bases = listOf(node["extends"]).map((base) => ({ base, members: this.#membersOf(base, scope) }))
    const inherited = bases.flatMap(({ members = [] }) => members)
      .filter((member) => !own.some(({ name }) => name === member.name))
    return { bases: bases.flatMap(({ base, members }) => members ? [] : [base]), members: [...inherited, ...own] }
  }

  #interface(node: Node, scope: Scope): string {
    const { bases, members } = this.#flatten(node, scope)
    const heritage = bases.length === 0 ? "" : ` extends ${bases.map((base) => this.print(base, scope)).join(", ")}`
    const body = members.flatMap(({ node, scope }) => [
      commentBefore(this.#surface.textOf(scope.file), node.start),
      this.print(node, scope)
    ]).filter((part) => part !== "").map((part) => `    ${part}\n`).join("")
    return `interface ${nameOf(node["id"])}${this.#child(node, "typeParameters", scope)}${heritage} {\n${body}}`
  }

  /** Prints `type A = B` as the declaration of `B`, if the alias is its only public name. */
  #alias(node: Node, scope: Scope): string {
    const name = nameOf(node["id"])
    const type = childOf(node, "typeAnnotation")
    const place = type?.type === "TSTypeReference" ? this.#surface.referent(scope.file, type) : undefined
    if (place === undefined || !this.#surface.isAliased(place)) return this.#verbatim(node, scope)
    if (this.#surface.publicName(place) === undefined) return `interface ${name} { /* private */ }`
    return this.#surface.declarationsOf(keyOf(place))
      .map(({ node }) => this.print(node, place).replace(place.name, name)).join("\n")
  }

  #class(node: Node, scope: Scope): string {
    const name = nameOf(node["id"])
    // The compiler moves a class's base expression into a constant.
    const [constant] = this.#surface.declarationsOf(keyOf({ file: scope.file, name: `${name}_base` }))
    const [variable] = listOf(constant?.node["declarations"])
    const base = childOf(childOf(childOf(variable, "id"), "typeAnnotation"), "typeAnnotation")
    const [, fields, kind] = base === undefined ? [] : argumentsOf(base)
    const body = this.#child(node, "body", scope)
    if (fields !== undefined && this.#source(kind, scope).endsWith("YieldableError")) {
      const plain = this.print(fields, { ...scope, isPlain: true })
      return `class ${name} extends Error ${plain.slice(0, -"}".length)}${body.slice("{\n".length)}`
    }
    const parent = base === undefined ? this.#source(childOf(node, "superClass"), scope) : this.print(base, scope)
    return `class ${name}${this.#child(node, "typeParameters", scope)}${parent && ` extends ${parent}`} ${body}`
  }
}
