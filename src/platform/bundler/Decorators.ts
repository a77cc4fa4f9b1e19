/** Compiles standard decorators using the compiler installed in the user's project. Neither Node.js nor rolldown
 * supports them. */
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

/** Returns undefined if the module has no standard decorators. Throws if a compiler is needed but not installed. */
export const compile = (file: string, source: string): Output | undefined => {
  const first = pattern.test(source) ? firstIn(source, file) : undefined
  // If `experimentalDecorators` is set, rolldown's own transform compiles the decorators, so none remain.
  if (first === undefined || firstIn(transformSync(file, source, { tsconfig: true }).code, "module.js") === undefined) {
    return undefined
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
