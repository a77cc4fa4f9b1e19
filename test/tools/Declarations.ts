/** Removes the type declarations that no public module refers to.
 *
 * References are found by name, so the result may keep too much but never too little. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { parseAst } from "rolldown/parseAst"

interface Statement {
  /** The source, including its leading comment. */
  readonly text: string
  readonly code: string
  /** The names that it declares or imports. */
  readonly names: ReadonlyArray<string>
  readonly isImport: boolean
}

const declared = /^(?:export |declare |abstract )*(?:const|let|class|function|interface|type|namespace) ([\w$]+)/

/** A trailing internal parameter, whose type would otherwise pull in a whole subsystem. */
const internalParameter = /,\s*\/\*\* @internal \*\/\s*\w+\?: [\w.]+(?=\))/g
const privateComment = /\/\*\*(?:(?!\*\/)[^])*\*\/\s*(?=private )/g

const read = (file: string): ReadonlyArray<Statement> => {
  const source = Fs.readFileSync(file, "utf8").replace(internalParameter, "").replace(privateComment, "")
  const { body } = parseAst(source, { lang: "dts" })
  return body.map((node, index) => {
    const code = source.slice(node.start, node.end).replace(/^\s*\/\*\*[^]*?\*\//gm, "")
    const isImport = node.type === "ImportDeclaration"
    const names = isImport ? node.specifiers.map(({ local }) => local.name) : declared.exec(code)?.slice(1) ?? []
    return { text: source.slice(body[index - 1]?.end ?? 0, node.end), code, names, isImport }
  })
}

/** Rewrites `files` in place, and deletes those that `entries` do not need. */
export const prune = (files: ReadonlyArray<string>, entries: ReadonlyArray<string>): void => {
  const modules = new Map<string, ReadonlyArray<Statement>>()
  const kept = new Set<Statement>()

  /** Keeps one name of a module, or the whole module without a name. */
  const keep = (file: string, name?: string): void => {
    const statements = modules.get(file) ?? read(file)
    modules.set(file, statements)
    for (const statement of statements) {
      const { names } = statement
      if (kept.has(statement) || (name !== undefined && names.length > 0 && !names.includes(name))) continue
      if (statement.isImport && name === undefined) continue
      kept.add(statement)
      follow(file, statement, statements)
    }
  }

  const follow = (file: string, { code, isImport }: Statement, statements: ReadonlyArray<Statement>): void => {
    const keepIn = (path: string | undefined, name?: string) =>
      path?.startsWith(".") === true && keep(Path.resolve(Path.dirname(file), path.replace(/js$/, "d.ts")), name)
    const sourceOf = (text = "") => / from "(.+)";$/.exec(text)?.[1]
    const source = sourceOf(code)
    if (source !== undefined) {
      const listed = /\{(.*)\}/.exec(code)?.[1]?.match(/[\w$]+/g)
      for (const name of listed ?? (isImport ? [""] : [undefined])) keepIn(source, name)
      return
    }
    for (const [, path, name] of code.matchAll(/import\("([^"]+)"\)(?:\.([\w$]+))?/g)) keepIn(path, name)
    for (const reference of new Set(code.replace(/"[^"\n]*"/g, "").match(/(?<![\w$]|\w\.)[\w$]+(?:\.[\w$]+)?/g))) {
      const [name = "", member] = reference.split(".")
      keep(file, name)
      keepIn(sourceOf(statements.find((other) => other.code.includes(` * as ${name} `))?.code), member)
    }
  }

  for (const entry of entries) keep(entry)
  for (const file of files) {
    const statements = modules.get(file)?.filter((statement) => kept.has(statement))
    if (statements === undefined) Fs.rmSync(file)
    else Fs.writeFileSync(file, `${statements.map(({ text }) => text).join("")}\nexport {};\n`)
  }
}
