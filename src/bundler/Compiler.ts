/** Lets Node.js run modules that were written for a bundler, without changing the deployed sources.
 *
 * TypeScript and JSX are compiled, and imports that Node.js cannot handle are redirected. The results are recorded in
 * the `modules` and `resolutions` of a `Launch`. Plain JavaScript that runs under Node.js needs neither. */
import * as Fs from "node:fs"
import { isBuiltin } from "node:module"
import * as Path from "node:path"
import { ResolverFactory } from "rolldown/experimental"
import { transformSync } from "rolldown/utils"
import * as AssetLoader from "./AssetLoader.ts"
import * as Decorators from "./Decorators.ts"
import * as FileTree from "./FileTree.ts"
import * as Packages from "./Packages.ts"
import * as Syntax from "./Syntax.ts"

export interface Compiled {
  readonly code: string
  readonly format: "module" | "commonjs"
}

const needsTransform = (file: string): boolean => /\.(?:[mc]?ts|[jt]sx)$/.test(file) && !/\.d\.[mc]?ts$/.test(file)

const makeResolver = (condition: string): ResolverFactory =>
  new ResolverFactory({
    tsconfig: "auto",
    conditionNames: ["node", condition, "default"],
    mainFields: ["main", "module"],
    extensions: [".tsx", ".ts", ".jsx", ".js", ".json"],
    extensionAlias: {
      ".js": [".js", ".ts", ".tsx"],
      ".jsx": [".jsx", ".tsx"],
      ".mjs": [".mjs", ".mts"],
      ".cjs": [".cjs", ".cts"]
    }
  })

/** Definitions of the CommonJS variables, which functions may also use in ES modules. */
const commonJsVariables: Readonly<Record<string, string>> = {
  __dirname: "import.meta.dirname",
  __filename: "import.meta.filename",
  require:
    `Object.assign(process.getBuiltinModule("node:module").createRequire(import.meta.url), { main: globalThis })`,
  module: "import.meta.main ? globalThis : {}"
}

const transform = (file: string, source: string): string | undefined => {
  const lowered = Decorators.compile(file, source)
  const { code, errors, map } = transformSync(file, lowered?.code ?? source, {
    sourcemap: true,
    tsconfig: true,
    ...(lowered === undefined ? {} : { inputMap: JSON.parse(lowered.map) })
  })
  if (errors.length > 0) return undefined
  const json = JSON.stringify({ version: 3, sources: [Path.basename(file)], names: [], mappings: map?.mappings ?? "" })
  // When the compiler removes the last type import, it leaves `export {}` behind. Remove that too, or Node.js would
  // treat a CommonJS file as an ES module.
  const body = /\bmodule\.exports\b/.test(code) ? code.replace(/^export \{\};$/m, "") : code
  return `${body}//# sourceMappingURL=data:application/json;base64,${Buffer.from(json).toString("base64")}\n`
}

const packageTypeOf = (file: string): unknown =>
  Packages.manifestOf(Packages.findUp(Path.dirname(file), "package.json") ?? Path.dirname(file)).type

/** Lists the export names that an import statement uses, including the members that it reads from a namespace. */
const importedNames = (program: Syntax.Node, { node }: Syntax.Import): ReadonlyArray<string> =>
  Syntax.nodesOf(node["specifiers"]).flatMap((specifier) => {
    if (specifier.type === "ImportDefaultSpecifier") return ["default"]
    if (specifier.type !== "ImportNamespaceSpecifier") {
      return Syntax.keyOf(specifier["imported"] ?? specifier["local"]) ?? []
    }
    const members: Array<string> = []
    Syntax.walk(program, (inner) => {
      const [owner, member] = Syntax.qualifiedName(inner)?.split(".") ?? []
      if (owner === Syntax.nameOf(specifier["local"]) && member !== undefined) members.push(member)
    })
    return members
  })

/** Generates exports for properties of the variable `value`. */
const exportProperties = (names: ReadonlyArray<string>): string =>
  [...new Set(names)].filter((name) => name !== "default").map((name, at) =>
    `const _${at} = value?.[${JSON.stringify(name)}]\nexport { _${at} as ${JSON.stringify(name)} }\n`
  ).join("")

/** Generates an ES module that wraps a CommonJS module. Without a wrapper, Node.js detects only some of the named
 * exports and ignores `__esModule`. Returns undefined if no wrapper is needed. */
const wrapCommonJs = (importer: string, target: string, names: ReadonlyArray<string>): string | undefined => {
  if (names.length === 0 || /\.(?:m[jt]s|node)$/.test(target) || needsTransform(target)) return undefined
  const source = FileTree.read(target).toString()
  if (!target.endsWith(".cjs") && (packageTypeOf(target) === "module" || /^(?:import|export)[\s{*]/m.test(source))) {
    return undefined
  }
  const isNodeStyle = /\.m[jt]s$/.test(importer) || packageTypeOf(importer) === "module"
  const isMissing = (name: string): boolean =>
    name === "default"
      ? !isNodeStyle && /__esModule|module\.exports = require\(/.test(source)
      : !source.includes(`\nexports.${name} =`)
  if (!names.some(isMissing)) return undefined
  return `import value from "shoal:target"\nexport * from "shoal:target"\n${exportProperties(names)}` +
    `export default ${isNodeStyle ? "value" : "value?.__esModule ? value.default : value"}\n`
}

const helperPrefix = "@oxc-project/runtime/"

/** Returns the source of one of rolldown's built-in runtime helpers, which compiled TypeScript may import. */
const loadHelper = async (specifier: string): Promise<string> => {
  const { build } = await import("rolldown")
  const code = `export { default } from ${JSON.stringify(specifier)}`
  const { output } = await build({
    input: "helper",
    write: false,
    plugins: [{
      name: "helper",
      resolveId: (id) => id === "helper" ? id : null,
      load: (id) => id === "helper" ? code : null
    }]
  })
  return output[0].code
}

export class Compiler {
  /** The code to run in place of each module, by path. Generated modules have paths that do not exist on disk. */
  readonly modules = new Map<string, Compiled>()
  /** The redirected imports, by importing module and then by specifier. */
  readonly resolutions = new Map<string, Map<string, string>>()
  readonly #resolvers = { import: makeResolver("import"), require: makeResolver("require") }
  /** The directory for helper modules. */
  readonly #folder: string

  constructor(folder: string) {
    this.#folder = folder
  }

  /** Resolves a specifier as the bundler would. */
  resolve(specifier: string, importer: string, isRequire: boolean): string | undefined {
    return this.#resolvers[isRequire ? "require" : "import"].resolveFileSync(importer, specifier).path
  }

  redirect(importer: string, specifier: string, target: string): void {
    this.resolutions.set(importer, (this.resolutions.get(importer) ?? new Map<string, string>()).set(specifier, target))
  }

  /** Returns a module's compiled JavaScript and its syntax tree. The result is undefined if the file does not
   * compile, which is normal for an asset that merely has a source file's extension. */
  async compile(
    file: string,
    source: string
  ): Promise<{ readonly code: string; readonly program: Syntax.Node } | undefined> {
    const plain = needsTransform(file) || Decorators.compile(file, source) !== undefined
      ? transform(file, source)
      : source
    let code = plain === undefined || !/\bwith\s*:?\s*\{/.test(plain)
      ? plain
      : AssetLoader.mark(plain, "module.js") ?? plain
    const program = code === undefined ? undefined : Syntax.parse(code, "module.js")
    if (code === undefined || program === undefined) return undefined
    const isModule = Syntax.isModule(program) || /\.m[jt]s$/.test(file) ||
      (needsTransform(file) && !/\brequire\(|\bexports\b/.test(code))
    const imports = Syntax.imports(program).filter(({ source }) => !isBuiltin(source.value))
    for (const [specifier, uses] of Map.groupBy(imports, ({ source }) => source.value)) {
      await this.#link(file, specifier, uses, uses.flatMap((use) => importedNames(program, use)))
    }
    const free = isModule ? Syntax.freeVariables(program, Object.keys(commonJsVariables)) : []
    code = Syntax.edit(code, [
      Syntax.prepend(code, free.map((name) => `var ${name} = ${commonJsVariables[name]};`).join(""))
    ])
    if (
      code !== source || needsTransform(file) ||
      (isModule && file.endsWith(".js") && packageTypeOf(file) === "commonjs")
    ) {
      this.modules.set(file, { code, format: isModule ? "module" : "commonjs" })
    }
    return { code, program }
  }

  async #link(
    importer: string,
    specifier: string,
    uses: ReadonlyArray<Syntax.Import>,
    names: ReadonlyArray<string>
  ): Promise<void> {
    const generate = (path: string, code: string): string => {
      this.modules.set(path, { code, format: "module" })
      this.redirect(importer, specifier, path)
      return path
    }
    if (specifier.startsWith(helperPrefix)) {
      const path = Path.join(this.#folder, `.shoal-${Path.basename(specifier)}.mjs`)
      return void generate(path, this.modules.get(path)?.code ?? await loadHelper(specifier))
    }
    const isRequire = uses.every(({ node }) => node.type === "CallExpression")
    const marker = AssetLoader.marked.exec(specifier)?.[0] ?? ""
    const target = this.resolve(specifier.replace(AssetLoader.marked, ""), importer, isRequire)
    if (target === undefined || !Fs.existsSync(target)) return
    const generated = `${importer}.${this.resolutions.get(importer)?.size ?? 0}.mjs`
    if (marker === "" && !AssetLoader.isAsset(target)) {
      const wrapper = wrapCommonJs(importer, target, names)
      if (wrapper !== undefined) this.redirect(generate(generated, wrapper), "shoal:target", target)
      return
    }
    const isNative = marker === "" && target.endsWith(".json") &&
      (isRequire ||
        (uses.every(({ attributes }) => attributes.has("type")) && names.every((name) => name === "default")))
    if (isNative) return
    const code = (await AssetLoader.load(target + marker)).replace(/^export default/m, "const value =")
    generate(generated, `${code}\nexport default value\n${exportProperties(names)}`)
  }
}
