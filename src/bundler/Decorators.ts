/** Compiles standard decorators using the compiler installed in the user's project. Neither Node.js nor rolldown
 * supports them. Also repairs the imports that the metadata of legacy decorators needs. */
import { createRequire } from "node:module"
import * as Path from "node:path"
import { transformSync } from "rolldown/utils"
import { BundleError, displayPath } from "./Diagnostic.ts"
import * as Packages from "./Packages.ts"
import * as Syntax from "./Syntax.ts"

export interface Output {
  readonly code: string
  /** A source map, as JSON. */
  readonly map: string
}

interface Esbuild {
  readonly transformSync: (source: string, options: object) => Output
}

interface TypeScript {
  /** Absent from TypeScript 7. */
  readonly transpileModule?: (source: string, options: object) => { outputText: string; sourceMapText: string }
}

/** A quick check for decorators. It never misses a decorator, but may occasionally match a JSDoc tag. */
export const pattern = /(?:^|[{};)=]|\bexport|\bdefault)\s*@[A-Za-z_$(]/m

const firstIn = (source: string, file: string): Syntax.Node | undefined => {
  const program = Syntax.parse(source, file)
  const found: Array<Syntax.Node> = []
  if (program !== undefined) Syntax.walk(program, (node) => node.type === "Decorator" && found.push(node))
  return found[0]
}

const load = <A>(name: string, file: string): A | undefined =>
  Packages.locate(name, Path.dirname(file)) === undefined ? undefined : createRequire(file)(name)

const namedImportsOf = (code: string) =>
  Syntax.nodesOf(Syntax.parse(code, "module.js")?.["body"]).filter(({ type }) => type === "ImportDeclaration")
    .flatMap((statement) =>
      Syntax.nodesOf(statement["specifiers"]).filter(({ type }) => type !== "ImportNamespaceSpecifier")
        .map((specifier) => ({ statement, specifier, local: Syntax.nameOf(specifier["local"]) }))
    )

/** `emitDecoratorMetadata` turns types into values. Without a type checker, an imported interface looks like a class,
 * so such names are read from a namespace, where they may be missing. */
const tolerateTypes = (file: string, source: string): Output | undefined => {
  const { code, map } = transformSync(file, source, { tsconfig: true, sourcemap: true })
  const plain = transformSync(file, source, {
    tsconfig: true,
    decorator: { legacy: true, emitDecoratorMetadata: false }
  })
  const values = new Set(namedImportsOf(plain.code).map(({ local }) => local))
  const imports = namedImportsOf(code).filter(({ statement }) => !Syntax.text(statement["source"])?.startsWith("@oxc-"))
  const edits = Map.groupBy(imports, ({ statement }) => statement).entries().flatMap(
    ([{ end, source, start }, all]) => {
      if (all.every(({ local }) => values.has(local))) return []
      const from = JSON.stringify(Syntax.text(source))
      const parts = all.map(({ local, specifier }) => {
        const name = JSON.stringify(Syntax.keyOf(specifier["imported"]) ?? "default")
        return values.has(local)
          ? `import { ${name} as ${local} } from ${from};`
          : `import * as ${local}$module from ${from}; const ${local} = ${local}$module[${name}];`
      })
      return [{ start, end, text: parts.join(" ") }]
    }
  ).toArray()
  return edits.length === 0 ? undefined : { code: Syntax.edit(code, edits), map: JSON.stringify(map) }
}

/** Returns undefined if rolldown can compile the module as it is. Throws if a compiler is needed but not installed. */
export const compile = (file: string, source: string): Output | undefined => {
  const first = pattern.test(source) ? firstIn(source, file) : undefined
  if (first === undefined) return undefined
  const { code } = transformSync(file, source, { tsconfig: true })
  // If `experimentalDecorators` is set, rolldown's own transform compiles the decorators, so none remain.
  if (firstIn(code, "module.js") === undefined) {
    return code.includes(`"design:`)
      ? tolerateTypes(file, source)
      : undefined
  }
  const esbuild = load<Esbuild>("esbuild", file)
  if (esbuild !== undefined) {
    const loader = Path.extname(file).replace(/^\.[mc]?/, "")
    return esbuild.transformSync(source, {
      loader,
      target: "node22",
      jsx: "preserve",
      sourcemap: true,
      sourcefile: file
    })
  }
  const output = load<TypeScript>("typescript", file)?.transpileModule?.(source, {
    fileName: file,
    compilerOptions: { target: "es2022", module: "preserve", jsx: "preserve", sourceMap: true }
  })
  if (output !== undefined) {
    return { code: output.outputText.replace(/^\/\/# sourceMappingURL=.*/m, ""), map: output.sourceMapText }
  }
  const lines = source.slice(0, first.start).split("\n")
  const message = "Standard decorators need a compiler: run `npm install --save-dev esbuild`, " +
    "or set \"experimentalDecorators\" in tsconfig.json for legacy decorators"
  const column = (lines.at(-1)?.length ?? 0) + 1
  throw new BundleError({ problems: [{ file: displayPath(file), line: lines.length, column, message }] })
}
