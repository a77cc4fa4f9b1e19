/** Compiles the type declarations. Removes those that no public module refers to, and the comments of those that only
 * `@internal` declarations refer to.
 *
 * References are found by name, so the result may keep too much but never too little. */
import { spawnSync } from "node:child_process"
import { createHash } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { parseAst } from "rolldown/parseAst"
import * as Published from "./Published.ts"
import * as SourceMaps from "./SourceMaps.ts"

interface Statement {
  /** The source, including its leading comment. */
  readonly text: string
  readonly code: string
  /** The code without its `@internal` parts. */
  readonly publicCode: string
  /** The names that it declares or imports. */
  readonly names: ReadonlyArray<string>
  readonly isImport: boolean
}

const declared = /^(?:export |declare |abstract )*(?:const|let|class|function|interface|type|namespace) ([\w$]+)/

/** A trailing internal parameter, whose type would otherwise pull in a whole subsystem. */
const internalParameter = /,\s*\/\*\* @internal \*\/\s*\w+\?: [\w.]+(?=\))/g
const privateComment = /\/\*\*(?:(?!\*\/)[^])*\*\/\s*(?=private )/g

const comment = /^\s*\/\*\*[^]*?\*\//gm
/** An internal member or statement. The compiler indents its continuation lines, except for closing brackets. */
const internal = /^( *)\/\*\*(?:(?!\*\/)[^])*@internal(?:(?!\*\/)[^])*\*\/\n.*(?:\n\1[ }\])>].*)*/gm

const read = (file: string): ReadonlyArray<Statement> => {
  const source = Fs.readFileSync(file, "utf8").replace(internalParameter, "").replace(privateComment, "")
  const { body } = parseAst(source, { lang: "dts" })
  return body.map((node, index) => {
    const text = source.slice(body[index - 1]?.end ?? 0, node.end)
    const code = source.slice(node.start, node.end).replace(comment, "")
    const isImport = node.type === "ImportDeclaration"
    const names = isImport ? node.specifiers.map(({ local }) => local.name) : declared.exec(code)?.slice(1) ?? []
    return { text, code, publicCode: text.replace(internal, "").replace(comment, "").trim(), names, isImport }
  })
}

/** Keeps one level of indentation, so that a type that is repeated at different depths compresses well. */
const flatten = (text: string): string => text.replace(/^(?: {4})+/gm, "\t")

type Modules = Map<string, ReadonlyArray<Statement>>

/** Finds the statements that `entries` need, following the references in `part`. Caches the files in `modules`. */
const needed = (entries: ReadonlyArray<string>, modules: Modules, part: "code" | "publicCode"): Set<Statement> => {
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

  const follow = (file: string, { [part]: code, isImport }: Statement, statements: ReadonlyArray<Statement>): void => {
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
  return kept
}

const root = Path.resolve(import.meta.dirname, "../..")

/** The latest compilation, before pruning: a digest of its inputs, and the text of each file. */
const saved = Path.join(root, "node_modules/.cache/shoal-declarations.json")

type Texts = ReadonlyArray<readonly [name: string, text: string]>

const digestInputs = (): string => {
  const inputs = Fs.globSync(["src/**/*.{ts,json}", "tsconfig.json", "package-lock.json"], { cwd: root })
  const hash = createHash("sha256")
  for (const file of inputs.toSorted()) hash.update(file).update(Fs.readFileSync(Path.join(root, file)))
  return hash.digest("hex")
}

const save = (digest: string, texts: Texts): void => {
  try {
    Fs.mkdirSync(Path.dirname(saved), { recursive: true })
    Fs.writeFileSync(saved, JSON.stringify({ digest, texts }))
  } catch {
    // A build must also work with read-only dependencies.
  }
}

const load = (): Texts | undefined => {
  try {
    const { digest, texts }: { digest: string; texts: Texts } = JSON.parse(Fs.readFileSync(saved, "utf8"))
    return digest === digestInputs() ? texts : undefined
  } catch {
    return undefined // It is missing, or still being written.
  }
}

/** Leaves out the file headers, which are meant for contributors. */
const emit = (dist: string, texts: Texts): ReadonlyArray<string> =>
  texts.map(([name, text]) =>
    Published.emit(dist, `src/${name}`, ".d.ts", text.replace(/^\/\*\*(?:(?!\*\/)[^])*\*\/\s*(?=import )/, ""))
  )

/** Returns the compiler's declarations, and the mappings of each. */
const compile = (dist: string): { readonly texts: Texts; readonly mappings: ReadonlyArray<string> } => {
  const digest = digestInputs()
  const tsc = Path.join(root, "node_modules/typescript/bin/tsc")
  const project = Path.join(import.meta.dirname, "tsconfig.build.json")
  const compiled = Path.join(dist, ".declarations")
  const { status } = spawnSync(process.execPath, [tsc, "-p", project, "--outDir", compiled], { stdio: "inherit" })
  if (status !== 0) throw new Error("the declarations do not compile")

  const readCompiled = (name: string): string => Fs.readFileSync(Path.join(compiled, name), "utf8")
  const names = Fs.globSync("**/*.d.ts", { cwd: compiled })
  const texts: Texts = names.map((name) => [name, readCompiled(name).replace(/^\/\/# sourceMappingURL=.*\n?/m, "")])
  const mappings = names.map((name): string => JSON.parse(readCompiled(`${name}.map`)).mappings)
  Fs.rmSync(compiled, { recursive: true })
  save(digest, texts)
  return { texts, mappings }
}

/** Writes all of the library's declarations to `dist`, in the package's layout, and returns their paths. It reuses the
 * latest compilation if its inputs are unchanged. The package never uses this. */
export const compileIfChanged = (dist: string): ReadonlyArray<string> => emit(dist, load() ?? compile(dist).texts)

/** Rewrites `files` in place, and deletes those that `entries` do not need. */
export const prune = (files: ReadonlyArray<string>, entries: ReadonlyArray<string>): void => {
  const modules: Modules = new Map()
  const kept = needed(entries, modules, "code")
  const documented = needed(entries, modules, "publicCode")
  const print = (statement: Statement): string =>
    documented.has(statement) ? statement.text : statement.text.replace(comment, "")
  for (const file of files) {
    const text = modules.get(file)?.filter((statement) => kept.has(statement)).map(print).join("")
    if (text === undefined) Fs.rmSync(file)
    else Fs.writeFileSync(file, `${flatten(text)}\nexport {};\n`)
  }
}

/** Writes the declarations that `entries` need to `dist`, with their source maps. */
export const build = (dist: string, entries: ReadonlyArray<string>): void => {
  const { mappings, texts } = compile(dist)
  const outputs = emit(dist, texts)
  prune(outputs, entries)

  for (const [index, [name, original]] of texts.entries()) {
    const output = outputs[index] ?? ""
    if (!Fs.existsSync(output)) continue

    const edited = Fs.readFileSync(output, "utf8")
    const file = `src/${name.replace(/\.d\.ts$/, ".ts")}`
    SourceMaps.attach(dist, output, { file, mappings: SourceMaps.remap(mappings[index] ?? "", { original, edited }) })
  }
}
