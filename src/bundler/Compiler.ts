/** Lets Node.js run modules that were written for a bundler, without changing the deployed sources.
 *
 * TypeScript and JSX are compiled, and imports that Node.js cannot handle are redirected. The results are recorded in
 * the `modules` and `resolutions` of a `Launch`. Plain JavaScript that runs under Node.js needs neither. */
import * as Fs from "node:fs"
import { isBuiltin } from "node:module"
import * as Path from "node:path"
import { pathToFileURL } from "node:url"
import { ResolverFactory } from "rolldown/experimental"
import { transformSync } from "rolldown/utils"
import * as AssetLoader from "./AssetLoader.ts"
import * as Debugger from "./Debugger.ts"
import * as Decorators from "./Decorators.ts"
import * as FileTree from "./FileTree.ts"
import * as Packages from "./Packages.ts"
import { Resolver } from "./Resolver.ts"
import * as Syntax from "./Syntax.ts"

export interface Compiled {
  readonly code: string
  readonly format: "module" | "commonjs"
}

const needsTransform = (file: string): boolean => /\.(?:[mc]?ts|[jt]sx)$/.test(file) && !/\.d\.[mc]?ts$/.test(file)

/** Resolves as Node.js does, which prefers JavaScript and needs exact paths in an `import`. */
const makeNativeResolver = (condition: string): ResolverFactory =>
  new ResolverFactory({
    conditionNames: ["node", condition, "module-sync", "default"],
    extensions: [".js", ".json", ".node"],
    fullySpecified: condition === "import"
  })

/** Definitions of the CommonJS variables, which functions may also use in ES modules. */
const commonJsVariables: Readonly<Record<string, string>> = {
  __dirname: "import.meta.dirname",
  __filename: "import.meta.filename",
  require: `Object.assign(process.getBuiltinModule("node:module").createRequire(import.meta.url), ` +
    `{ main: import.meta.main ? __module : undefined })`,
  module: "__module",
  exports: "__module.exports"
}

/** Defines the CommonJS variables that an ES module uses. If it assigns `module.exports` instead of exporting anything,
 * that value becomes its default export. */
const defineVariables = (code: string, program: Syntax.Node, withTested: boolean): string => {
  if (!/\b(?:__dirname|__filename|require|module|exports)\b/.test(code)) return code
  const free = Syntax.freeVariables(program, Object.keys(commonJsVariables), withTested)
  if (free.length === 0) return code
  const definitions = free.map((name) => `, ${name} = ${commonJsVariables[name]}`).join("")
  const isAssigned = free.some((name) => name === "module" || name === "exports") && /\bexports\b/.test(code) &&
    !Syntax.nodesOf(program["body"]).some(({ type }) => type.startsWith("Export"))
  return Syntax.edit(code, [Syntax.prepend(code, `var __module = { exports: {} }${definitions};`)]) +
    (isAssigned ? "\nexport default __module.exports\n" : "")
}

/** Whether a module has no imports or exports, and needs the CommonJS variables. */
const isCommonJs = (program: Syntax.Node | undefined): boolean =>
  program !== undefined && !Syntax.isModule(program) &&
  Syntax.freeVariables(program, ["module", "exports", "require"]).length > 0

/** A debugger needs the local path of the source, because the app runs from a copy. */
const mapComment = (file: string, mappings: string, inspectPort: number | undefined): string => {
  const isDebugged = inspectPort !== undefined
  const source = isDebugged ? pathToFileURL(file).href : Path.basename(file)
  const content = isDebugged && { sourcesContent: [FileTree.read(file).toString()] }
  const json = JSON.stringify({ version: 3, sources: [source], names: [], mappings, ...content })
  return `${isDebugged ? `\n${Debugger.opener(inspectPort)}` : ""}` +
    `//# sourceMappingURL=data:application/json;base64,${Buffer.from(json).toString("base64")}\n`
}

const transform = (file: string, source: string, inspectPort: number | undefined): string | undefined => {
  const lowered = Decorators.compile(file, source)
  const { code, errors, map, warnings } = transformSync(file, lowered?.code ?? source, {
    sourcemap: true,
    tsconfig: true,
    ...(lowered === undefined ? {} : { inputMap: JSON.parse(lowered.map) })
  })
  const lacksSettings = /\.[cm]?tsx?$/.test(file) && warnings.some(({ code }) => code === "TSCONFIG_ERROR")
  if (errors.length > 0 || lacksSettings) return undefined
  // When the compiler removes the last type import, it leaves `export {}` behind. Remove that too, or Node.js would
  // treat a CommonJS file as an ES module.
  const body = /\bmodule\.exports\b/.test(code) ? code.replace(/^export \{\};$/m, "") : code
  return body + mapComment(file, map?.mappings ?? "", inspectPort)
}

const packageTypeOf = (file: string): unknown =>
  Packages.manifestOf(Packages.findUp(Path.dirname(file), "package.json") ?? Path.dirname(file)).type

/** Whether one of the user's files is CommonJS, although its package.json says that it is an ES module. */
const isMislabeledCommonJs = (file: string): boolean => {
  if (!file.endsWith(".js") || Packages.isInstalled(file) || packageTypeOf(file) !== "module") return false
  const source = FileTree.read(file).toString()
  return !/^(?:import|export)[\s{*]/m.test(source) && isCommonJs(Syntax.parse(source, file))
}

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
  const isModule = packageTypeOf(target) === "module" || /^(?:import|export)[\s{*]/m.test(source)
  if (!target.endsWith(".cjs") && isModule && !isMislabeledCommonJs(target)) return undefined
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

export interface Options {
  readonly isHandler: boolean
  readonly inspectPort?: number | undefined
  /** The module to load in place of each specifier. */
  readonly aliases?: ReadonlyMap<string, string> | undefined
}

export class Compiler {
  /** The code to run in place of each module, by path. Generated modules have paths that do not exist on disk. */
  readonly modules = new Map<string, Compiled>()
  /** The redirected imports, by importing module and then by specifier. */
  readonly resolutions = new Map<string, Map<string, string>>()
  readonly #resolvers = { import: new Resolver("import"), require: new Resolver("require") }
  readonly #native = { import: makeNativeResolver("import"), require: makeNativeResolver("require") }
  /** The directory for helper modules. */
  readonly #folder: string
  /** A handler can rely on the CommonJS variables, as in a worker, even if it tests for them first. */
  readonly #isHandler: boolean
  readonly #inspectPort: number | undefined
  readonly #aliases: ReadonlyMap<string, string>

  constructor(folder: string, { aliases = new Map(), inspectPort, isHandler }: Options) {
    this.#inspectPort = inspectPort
    this.#aliases = aliases
    this.#folder = folder
    this.#isHandler = isHandler
  }

  static isNeededFor(file: string): boolean {
    return needsTransform(file)
  }

  /** Returns the file that an import loads, and redirects the import if Node.js cannot resolve it. */
  link(specifier: string, importer: string, isRequire: boolean): string | undefined {
    const path = specifier.replace(AssetLoader.marked, "")
    const native = this.#native[isRequire ? "require" : "import"].sync(Path.dirname(importer), path).path
    const target = (native ?? this.#resolve(path, importer, isRequire))?.replace(/\?[^/]*$/, "")
    if (target === undefined || !FileTree.isFile(target)) return undefined
    const isRedirected = this.resolutions.get(importer)?.has(specifier) === true
    // Node.js imports a mislabeled file as CommonJS only if it has not resolved the file itself.
    if (!isRedirected && (native === undefined || isMislabeledCommonJs(target))) {
      this.#redirect(importer, specifier, target)
    }
    return target
  }

  /** Whether Node.js is certain to fail when it loads these compiled modules. Only static imports are certain. */
  cannotLoad(modules: ReadonlyArray<string>): boolean {
    const queue = new Set(modules)
    for (const file of queue) {
      const compiled = this.modules.get(file)
      // Node.js strips types itself, but knows no JSX.
      if (compiled === undefined && (/\.[jt]sx$/.test(file) || AssetLoader.isAsset(file))) return true
      const program = Syntax.parse(compiled?.code ?? FileTree.read(file).toString(), compiled ? "module.js" : file)
      if (program === undefined) return true

      for (const { node, source: { value } } of Syntax.imports(program)) {
        const isType = (node["importKind"] ?? node["exportKind"]) === "type"
        if (!node.type.endsWith("Declaration") || isType || isBuiltin(value)) continue
        const redirected = this.resolutions.get(file)?.get(value)
        if (/^\w+:/.test(value) && (redirected !== undefined || /^(?:data|file|node):/.test(value))) continue
        const target = redirected ?? this.#native.import.sync(Path.dirname(file), value).path?.replace(/[?#][^/]*$/, "")
        if (target === undefined) return true
        if (!Packages.isInstalled(target) && !/\.(?:json|wasm|node)$/.test(target)) queue.add(target)
      }
    }
    return false
  }

  /** Resolves a specifier as the bundler would. */
  #resolve(specifier: string, importer: string, isRequire: boolean): string | undefined {
    return this.#resolvers[isRequire ? "require" : "import"].resolve(importer, specifier)
  }

  #redirect(importer: string, specifier: string, target: string): void {
    this.resolutions.set(importer, (this.resolutions.get(importer) ?? new Map<string, string>()).set(specifier, target))
  }

  /** Compiles a module, and returns its syntax tree and imports. The result is undefined if the file does not
   * compile, which is normal for an asset that merely has a source file's extension. */
  async compile(
    file: string,
    source: string,
    isEntry: boolean
  ): Promise<{ readonly imports: ReadonlyArray<Syntax.Import>; readonly program: Syntax.Node } | undefined> {
    const plain = needsTransform(file) || Decorators.compile(file, source) !== undefined
      ? transform(file, source, this.#inspectPort)
      : this.#prepareScript(file, source)
    let code = plain === undefined || !/\bwith\s*:?\s*\{/.test(plain)
      ? plain
      : AssetLoader.mark(plain, "module.js") ?? plain
    const program = code === undefined ? undefined : Syntax.parse(code, "module.js")
    if (code === undefined || program === undefined) return undefined
    const isModule = Syntax.isModule(program) || (isEntry && isMislabeledCommonJs(file)) || /\.m[jt]s$/.test(file) ||
      (this.#inspectPort !== undefined && file.endsWith(".js") && packageTypeOf(file) === "module" &&
        !isCommonJs(program)) ||
      (needsTransform(file) && !/\brequire\(|\bexports\b/.test(code))
    const imports = Syntax.imports(program).filter(({ source }) => !isBuiltin(source.value))
    for (const [specifier, uses] of Map.groupBy(imports, ({ source }) => source.value)) {
      await this.#adapt(file, specifier, uses, uses.flatMap((use) => importedNames(program, use)))
    }
    if (isModule) code = defineVariables(code, program, this.#isHandler)
    const isMislabeled = isModule
      ? file.endsWith(".js") && packageTypeOf(file) === "commonjs"
      : isMislabeledCommonJs(file)
    if (code !== source || needsTransform(file) || isMislabeled) {
      this.modules.set(file, { code, format: isModule ? "module" : "commonjs" })
    }
    return { imports, program }
  }

  /** Plain JavaScript changes only for the debugger. */
  #prepareScript(file: string, source: string): string {
    if (this.#inspectPort === undefined || Packages.isInstalled(file)) return source
    // A build's own source map names its sources relative to the original file.
    const [, map] = /^\/\/# sourceMappingURL=(?!data:)(\S+)\s*$(?![^])/m.exec(source) ?? []
    if (map === undefined) return source + mapComment(file, Debugger.sameLines(source), this.#inspectPort)

    const mapUrl = new URL(map, pathToFileURL(file)).href
    return `${source}\n${Debugger.opener(this.#inspectPort)}//# sourceMappingURL=${mapUrl}\n`
  }

  /** Generates the module that stands in for an asset, a CommonJS module or a compiler helper. */
  async #adapt(
    importer: string,
    specifier: string,
    uses: ReadonlyArray<Syntax.Import>,
    names: ReadonlyArray<string>
  ): Promise<void> {
    const generate = (path: string, code: string): string => {
      this.modules.set(path, { code, format: "module" })
      this.#redirect(importer, specifier, path)
      return path
    }
    const alias = this.#aliases.get(specifier)
    if (alias !== undefined) return this.#redirect(importer, specifier, alias)
    if (specifier.startsWith(helperPrefix)) {
      const path = Path.join(this.#folder, `.shoal-${Path.basename(specifier)}.mjs`)
      return void generate(path, this.modules.get(path)?.code ?? await loadHelper(specifier))
    }
    const isRequire = uses.every(({ node }) => node.type === "CallExpression")
    const marker = AssetLoader.marked.exec(specifier)?.[0] ?? ""
    const target = this.#resolve(specifier.replace(AssetLoader.marked, ""), importer, isRequire)
    if (target === undefined || !Fs.existsSync(target)) return
    const generated = `${importer}.${this.resolutions.get(importer)?.size ?? 0}.mjs`
    if (marker === "" && !AssetLoader.isAsset(target)) {
      const wrapper = wrapCommonJs(importer, target, names)
      if (wrapper !== undefined) this.#redirect(generate(generated, wrapper), "shoal:target", target)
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
