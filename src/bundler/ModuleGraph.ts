/** Follows the imports of the user's own modules, to compile those that Node.js cannot run as they are and to select
 * the packages that they import. Installed packages are deployed whole, so their code is not read. */
import { isBuiltin } from "node:module"
import * as Path from "node:path"
import * as TextFile from "../os/text/TextFile.ts"
import { Compiler } from "./Compiler.ts"
import type { Dependencies } from "./Dependencies.ts"
import * as FileTree from "./FileTree.ts"
import * as Packages from "./Packages.ts"
import type * as Syntax from "./Syntax.ts"
import * as Usage from "./Usage.ts"

export interface Options {
  readonly tree: FileTree.FileTree
  readonly dependencies: Dependencies
  readonly compiler: Compiler
}

const isCode = (file: string): boolean => /^(?:\.[mc]?[jt]s|\.[jt]sx|)$/.test(Path.extname(file))

const portVariable = /\benv\??\.PORT\b|\bPORT\b[^=;]{0,200}\}\s*=\s*process\.env|["'`]PORT["'`]/
const relativeWrite = /\b(?:Database(?:Sync)?|(?:write|append)File(?:Sync)?|createWriteStream)\(\s*["'`][\w.]/

export class ModuleGraph {
  /** Each module's requirements other than imports. Undefined if the file cannot be parsed. */
  readonly usage = new Map<string, Usage.Usage | undefined>()
  /** The directories of the packages that are imported outside a `try` block. */
  readonly required = new Set<string>()
  /** Whether any module refers to the `PORT` variable. */
  readsPort = false
  /** Whether any module appears to write to a relative path. */
  writesFiles = false
  readonly #options: Options
  /** The modules of `shoal/kv`. They import no package, so they can be deployed without the rest of Shoal. */
  readonly #kvClient = new Set<string>()

  constructor(options: Options) {
    this.#options = options
  }

  isKvClient(file: string): boolean {
    return this.#kvClient.has(file)
  }

  /** Adds modules and everything that they import. */
  async add(modules: ReadonlyArray<string>): Promise<void> {
    const { compiler, tree } = this.#options
    const queue = new Set(modules)
    for (const file of queue) {
      if (this.usage.has(file)) continue
      tree.add(file)
      // The closest package.json determines the module's format and its `#` imports.
      const scope = Packages.findUp(Path.dirname(file), "package.json")
      if (scope !== undefined) tree.add(Path.join(scope, "package.json"))
      const source = isCode(file) ? TextFile.decodeLossy(FileTree.read(file)) : "\0"
      const compiled = source.slice(0, 1000).includes("\0")
        ? undefined
        : await compiler.compile(file, source, this.usage.size === 0)
      this.usage.set(file, compiled && Usage.of(compiled.program))
      this.readsPort ||= portVariable.test(source)
      this.writesFiles ||= relativeWrite.test(source)
      for (const one of compiled?.imports ?? []) {
        const target = this.#resolve(file, one)
        if (target === undefined) continue
        const isOwn = this.#kvClient.has(target) || !Packages.isInstalled(target) ||
          Packages.rootOf(target) === Packages.rootOf(file)
        if (isOwn || Compiler.isNeededFor(target)) queue.add(target)
        else tree.add(target)
      }
    }
  }

  #resolve(file: string, { isGuarded, node, source: { value } }: Syntax.Import): string | undefined {
    const { compiler, dependencies, tree } = this.#options
    const target = isBuiltin(value) ? undefined : compiler.link(value, file, node.type === "CallExpression")
    if (target === undefined) return undefined
    const root = Packages.rootOf(target)
    const isKvEntry = /^shoal\/kv(?:\/Kv)?$/.test(value) && root !== undefined && Packages.isInShoal(root)
    if (isKvEntry) {
      tree.add(Path.join(tree.follow(Packages.locate("shoal", Path.dirname(file)) ?? root), "package.json"))
    }
    if (isKvEntry || (this.#kvClient.has(file) && value.startsWith("."))) {
      this.#kvClient.add(target)
      return target
    }

    if (root !== undefined) dependencies.addFolder(root)
    if (root !== undefined && !isGuarded) this.required.add(root)
    const written = Path.resolve(Path.dirname(file), value)
    if (!value.startsWith(".")) dependencies.add(Packages.nameOf(value), Path.dirname(file))
    else tree.follow(FileTree.isFile(written) || FileTree.isDirectory(written) ? written : Path.dirname(target))
    return target
  }
}
