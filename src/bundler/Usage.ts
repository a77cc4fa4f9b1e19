/** Finds the parts of a module that depend on real files or on a real process, and would therefore break when
 * bundled. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Entry from "./Entry.ts"
import * as FileTree from "./FileTree.ts"
import * as Syntax from "./Syntax.ts"

export interface Usage {
  /** An expression that refers to the module's own location, such as `__dirname`. */
  location?: string
  /** Set if the module imports a specifier that is computed at runtime. The value is `path` if the specifier is clearly
   * a file path, and `any` if it could also name a package. */
  computedImport?: "path" | "any"
  /** An API that needs a process or working directory of its own, such as `node:fs`. */
  processApi?: string
  /** Strings that may be relative paths. */
  readonly paths: Set<string>
  /** The subset of `paths` that is resolved against the module's location. These are definitely paths. */
  readonly anchored: Set<string>
  /** Strings that may be part of a path, such as `/pages/` in `__dirname + "/pages/" + name`. */
  readonly fragments: Set<string>
  /** Strings that may name a package that a framework loads, such as a view engine or a log transport. */
  readonly packages: Set<string>
  /** Whether the module uses its entire directory, as in `express.static(__dirname)`. */
  usesOwnDirectory?: boolean
}

/** A quick check for code that may refer to its own location. It lets the bundler skip parsing most modules in
 * packages. */
export const mayUseLocation =
  /__dirname|\(\s*__filename|import\.meta\.(?:url|dirname|filename|resolve)|require\.resolve\(/

const processModules = /^(?:node:)?(?:fs|fs\/promises|cluster|worker_threads)$|^node:sqlite$/
const processMembers = /^(?:process\.(?:cwd|chdir|umask|loadEnvFile)|require\.main|module\.parent|import\.meta\.main)$/
const locationMembers = /^(?:import\.meta\.(?:url|dirname|filename|resolve)|require\.resolve)$/

/** Files that packages read from the working directory by default. */
const implicitPaths = new Map([["dotenv", ".env"], ["dotenv/config", ".env"], ["config", "config"]])

/** Functions and options whose string argument names a directory, even without a slash. */
const takesDirectory = /^(?:static|serveStatic|join|resolve|configure|(?:read|open)dir(?:Sync)?|root|views|directory)$/

/** Returns the name of the function or option that a syntax node is passed to, along with all the values passed to
 * it. */
const receiverOf = (node: Syntax.Node, parent: Syntax.Node | undefined): readonly [string, ReadonlyArray<unknown>] =>
  parent?.type === "Property" && parent["value"] === node
    ? [Syntax.nameOf(parent["key"]) ?? "", [node]]
    : [Syntax.calledName(parent) ?? "", Syntax.argumentsOf(parent)]

const isOwnLocation = (node: unknown): boolean =>
  /^(?:__dirname|import\.meta\.(?:url|dirname))$/.test(Syntax.qualifiedName(node) ?? "")

const visitString = (usage: Usage, text: string, [receiver, values]: ReturnType<typeof receiverOf>): void => {
  if (!/^[^/\\\n\0][^\n\0]{0,200}$/.test(text)) return
  const isFirst = Syntax.text(values[0]) === text
  const setting = receiver === "set" && !isFirst ? Syntax.text(values[0]) : undefined
  if (receiver === "target" || setting === "view engine") usage.packages.add(text)
  if (receiver === "render" && isFirst && /\.\w+$/.test(text)) usage.packages.add(Path.extname(text).slice(1))
  if (receiver === "render" || setting === "view engine") usage.paths.add("views")
  if (values.some(isOwnLocation)) usage.anchored.add(text)
  // Ignore source file names outside function calls, because generated code often lists its source files.
  if (Entry.sources.includes(Path.extname(text)) && !Syntax.isNode(values[0])) return
  if (/[\\/]|\.\w+$/.test(text) || setting === "views" || takesDirectory.test(receiver)) usage.paths.add(text)
}

const visitFragment = (usage: Usage, node: Syntax.Node): void => {
  const text = Syntax.text(node) ?? Syntax.templateText(node) ?? ""
  if (/^\.{0,2}\/[^\n\0]{1,200}$/.test(text)) usage.fragments.add(`./${text}`).add(Path.posix.dirname(`./${text}x`))
}

/** Joins the literal arguments of `path.join(base, "a", "b")`. */
const visitSegments = (usage: Usage, values: ReadonlyArray<Syntax.Node>): void => {
  const [, segments] = /^[\0/]*([^\0]{1,200})/.exec(values.map((value) => Syntax.text(value) ?? "\0").join("/")) ?? []
  if (segments !== undefined) usage.fragments.add(segments)
}

const visitLocation = (usage: Usage, name: string, [receiver, values]: ReturnType<typeof receiverOf>): void => {
  // Ignore `__filename` unless it is passed to a function or option. Stack trace filters only compare it with strings,
  // which still works in a bundle.
  if (name === "__filename" && values.length === 0) return
  usage.location ??= name
  if (!name.endsWith("dirname")) return
  if (/^(?:static|serveStatic|root|readdir(?:Sync)?)$/.test(receiver)) usage.usesOwnDirectory = true
  if (/^(?:join|resolve)$/.test(receiver) && Syntax.text(values[1]) === undefined) usage.usesOwnDirectory = true
}

const buildsPath = (node: Syntax.Node): boolean =>
  Syntax.isNode(node["left"]) && node["operator"] === "+"
    ? buildsPath(node["left"])
    : /^[./]/.test(Syntax.text(node) ?? Syntax.templatePrefix(node) ?? "") ||
      /^(?:join|resolve|pathToFileURL|URL)$/.test(Syntax.calledName(node) ?? "")

/** Whether a script relies on sloppy mode, which an ES module bundle turns off. */
export const isSloppy = (program: Syntax.Node): boolean => {
  if (Syntax.isModule(program)) return false
  const assigned = new Set<string>()
  const declared = new Set(["exports", "module"])
  let hasLegacySyntax = false
  Syntax.walk(program, (node, around) => {
    if (node.type === "WithStatement" || Syntax.qualifiedName(node) === "arguments.callee") hasLegacySyntax = true
    const name = Syntax.nameOf(node)
    const parent = around.at(-1)
    if (name === undefined || parent === undefined) return
    if (/^(?:AssignmentExpression|For(?:In|Of)Statement)$/.test(parent.type) && parent["left"] === node) {
      assigned.add(name)
    } else if (Syntax.isBinding(node, around)) declared.add(name)
  })
  return hasLegacySyntax || !assigned.isSubsetOf(declared)
}

export const of = (program: Syntax.Node): Usage => {
  const usage: Usage = { paths: new Set(), anchored: new Set(), fragments: new Set(), packages: new Set() }
  const specifiers = new Set<unknown>()
  Syntax.walk(program, (node, around) => {
    const source = Syntax.specifierOf(node)
    if (source !== undefined) {
      const specifier = Syntax.text(source)
      const implied = implicitPaths.get(specifier ?? "")
      specifiers.add(source)
      if (specifier === undefined) usage.computedImport = buildsPath(source) ? usage.computedImport ?? "path" : "any"
      else if (processModules.test(specifier) && node["importKind"] !== "type") usage.processApi ??= specifier
      if ((Syntax.text(source["left"]) ?? Syntax.templatePrefix(source)) === "./" && specifier === undefined) {
        usage.usesOwnDirectory = true
      }
      if (implied !== undefined) usage.paths.add(implied)
    }
    const parent = around.at(-1)
    const text = Syntax.text(node) ?? Syntax.templatePrefix(node)
    // In `new URL("./pages/" + name, import.meta.url)`, the argument is the whole concatenation.
    const isPrefix = parent?.["operator"] === "+" && parent["left"] === node
    const receiver = () => isPrefix ? receiverOf(parent, around.at(-2)) : receiverOf(node, parent)
    if (text !== undefined && !specifiers.has(node)) visitString(usage, text, receiver())
    const isAppended = parent?.["operator"] === "+" ? parent["right"] === node : node.type === "TemplateElement"
    if (isAppended) visitFragment(usage, node)
    if (/^(?:join|resolve)$/.test(Syntax.calledName(node) ?? "")) visitSegments(usage, Syntax.argumentsOf(node))
    const name = Syntax.qualifiedName(node) ?? ""
    if (name === "process.loadEnvFile") usage.paths.add(".env")
    // In a thread, setting the time zone has no effect.
    if (processMembers.test(name) || (name === "process.env.TZ" && parent?.["left"] === node)) usage.processApi ??= name
    const isLocation = locationMembers.test(name) || (/^__(?:dir|file)name$/.test(name) && !Syntax.isKey(node, parent))
    if (isLocation) visitLocation(usage, name, receiverOf(node, parent))
  })
  return usage
}

export interface Reference {
  readonly path: string
  /** The directory that the string was resolved against. */
  readonly base: string
  readonly isCertain: boolean
}

/** Resolves a module's path-like strings against each of `bases`, and returns the paths that exist in the project. The
 * module's own directory and installed packages do not count. */
export const referencedPaths = (
  { anchored, paths }: Usage,
  { bases, module, project }: {
    readonly module: string
    readonly bases: ReadonlyArray<string>
    readonly project: string
  }
): ReadonlyArray<Reference> =>
  [...new Set(bases)]
    .flatMap((base) =>
      [...paths].map((text) => ({ base, path: Path.resolve(base, text), isCertain: anchored.has(text) }))
    )
    .filter(({ base, isCertain, path }) => path !== base && (!isCertain || base === Path.dirname(module)))
    .filter(({ path }) =>
      FileTree.isInside(project, path) && !FileTree.isInside(path, module) && Path.basename(path) !== "node_modules" &&
      !Path.relative(project, path).split(Path.sep).some(FileTree.isToolDirectory) && Fs.existsSync(path)
    )
