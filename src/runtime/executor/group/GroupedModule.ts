/** Loads a member's bundle in the group's own realm.
 *
 * Node.js never frees a module that it has imported, and shares it between importers. So the bundle is compiled as a
 * `vm` module, and a member that imports any other file leaves the group. */
import * as Fs from "node:fs"
import * as Module from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"
import Vm from "node:vm"
import * as GroupControl from "../channel/GroupControl.ts"
import * as StackTraces from "../StackTraces.ts"
import { BundleScope } from "./BundleScope.ts"
import type { ChangeGuard } from "./ChangeGuard.ts"
import * as GroupedFunction from "./GroupedFunction.ts"
import * as GroupedUrl from "./GroupedUrl.ts"
import { LoadTimeout } from "./LoadTimeout.ts"
import * as Prelude from "./Prelude.ts"
import { evaluateMs } from "./StallDetector.ts"
import * as Starvation from "./Starvation.ts"
import * as Warnings from "./Warnings.ts"

/** A member's memory, as a constant and as a multiple of its source's size. */
const baseMb = 0.15
const sourceFactor = 8
const mapMark = "\n//# sourceMappingURL=data:"
const loadsFiles = "it loads modules from files"

const timeout = new LoadTimeout()

/** Presents a core module's exports as an ES module. */
class Builtin {
  readonly ready: Promise<Vm.Module>
  readonly #module: Vm.SyntheticModule
  readonly #exports: object
  readonly #names: ReadonlyArray<string>

  constructor(exports: object, names: ReadonlyArray<string>) {
    this.#exports = exports
    this.#names = names.filter((name) => name !== "default")
    this.#module = new Vm.SyntheticModule([...this.#names, "default"], () => this.sync())
    this.ready = this.#evaluate()
  }

  sync(): void {
    const emitWarning: unknown = Reflect.get(this.#exports, "emitWarning")
    this.#module.setExport("default", this.#exports)
    // Some exports have getters that are deprecated.
    Warnings.suppress(() => {
      for (const name of this.#names) {
        this.#module.setExport(name, name === "emitWarning" ? emitWarning : Reflect.get(this.#exports, name))
      }
    })
  }

  async #evaluate(): Promise<Vm.Module> {
    if (this.#module.status === "unlinked") await this.#module.link(() => this.#module)
    await this.#module.evaluate()
    return this.#module
  }
}

/** A member's globals and its imports of core modules. */
class Imports {
  readonly scope: BundleScope
  readonly #builtins = new Map<object, Builtin>()

  constructor(member: GroupedFunction.GroupedFunction, guard: ChangeGuard) {
    this.scope = new BundleScope(member, guard, () => this.#builtins.forEach((builtin) => builtin.sync()))
  }

  get(id: string): Promise<Vm.Module> {
    const exports: object = Object(this.scope.getBuiltin(id))
    const builtin = this.#builtins.get(exports) ?? new Builtin(exports, Object.keys(process.getBuiltinModule(id) ?? {}))
    this.#builtins.set(exports, builtin)
    return builtin.ready
  }
}

const isBuiltin = (specifier: string): boolean => Module.isBuiltin(specifier) && !specifier.startsWith("internal/")

/** Imports a file as the bundle itself would. */
const importFile = (specifier: string, bundle: string, attributes: object): Promise<Vm.Module> => {
  const load = Vm.compileFunction("return import(specifier, options)", ["specifier", "options"], {
    filename: bundle,
    importModuleDynamically: Vm.constants.USE_MAIN_CONTEXT_DEFAULT_LOADER
  })
  return load(specifier, { with: attributes })
}

const readSource = (path: string): string => {
  const bytes = Fs.readFileSync(path)
  // `StackTraces` reads the source map from the file.
  const map = bytes.lastIndexOf(mapMark)
  const isLast = map !== -1 && !bytes.subarray(0, -1).includes("\n", map + 1)
  const text = bytes.toString("utf8", 0, isLast ? map : bytes.length)
  return path.endsWith(".ts") ? Module.stripTypeScriptTypes(text) : text
}

const compile = (member: GroupedFunction.GroupedFunction, imports: Imports, source: string): Vm.SourceTextModule => {
  const { bundlePath: filename } = member.start
  const url = pathToFileURL(filename).href
  const fragment = GroupedUrl.fragmentOf(member.id)
  member.sizeMb = baseMb + sourceFactor * source.length / 2 ** 20
  StackTraces.follow(filename, fragment)
  const resolve = (specifier: string): string =>
    /^(?:\.{0,2}\/|[a-z]+:)/.test(specifier) ? new URL(specifier, url).href : resolveBare(specifier, filename)
  const options: Vm.SourceTextModuleOptions = {
    identifier: url + fragment,
    lineOffset: -1,
    initializeImportMeta: (meta) => {
      const bind: BundleScope["bind"] = (variables) => {
        Reflect.deleteProperty(meta, Prelude.hook)
        imports.scope.bind(variables)
      }
      Object.assign(meta, {
        url,
        filename,
        dirname: Path.dirname(filename),
        main: false,
        resolve,
        [Prelude.hook]: bind
      })
    },
    importModuleDynamically: (specifier, _, attributes) =>
      isBuiltin(specifier) ? imports.get(specifier) : importFile(specifier, filename, attributes)
  }
  return Prelude.compile(source, (text) => new Vm.SourceTextModule(text, options))
}

const resolveBare = (specifier: string, filename: string): string =>
  isBuiltin(specifier) ? `node:${specifier}` : pathToFileURL(Module.createRequire(filename).resolve(specifier)).href

/** Resolves to the bundle's exports. Call it in the member's scope. `measure` wraps the top-level code. */
export const load = async (
  member: GroupedFunction.GroupedFunction,
  guard: ChangeGuard,
  measure: (timeoutMs: number, evaluate: () => Promise<void>) => Promise<void>
): Promise<unknown> => {
  const imports = new Imports(member, guard)
  const source = readSource(member.start.bundlePath)
  const module = compile(member, imports, source)
  const tested = Prelude.findTested(source)
  await module.link((specifier) => {
    if (isBuiltin(specifier)) return imports.get(specifier)
    member.leave(loadsFiles)
    throw new Error(loadsFiles)
  })
  const began = performance.now()
  const timeoutMs = timeout.at(began)
  const starvedMs = Starvation.measure()
  try {
    await guard.evaluate(member, () => {
      // The tests matter only for the properties that the top-level code does not add itself.
      member.tested = tested
      return measure(timeoutMs, () => module.evaluate({ timeout: timeoutMs }))
    })
  } catch (error) {
    if (Reflect.get(Object(error), "code") !== "ERR_SCRIPT_EXECUTION_TIMEOUT") throw error
    const now = performance.now()
    if (timeout.expire({ now, elapsedMs: now - began, starvedMs: starvedMs() }) === "starved") {
      member.abortLoad(GroupControl.starved, "the node is too short of CPU time to load it")
    } else member.abortLoad(GroupControl.tooSlow, `it blocked the event loop for ${evaluateMs / 1000} s while loading`)
    throw error
  }
  return module.namespace
}

export const install = async (): Promise<void> => {
  // The first use of these features warns that they are experimental.
  const emitWarning: unknown = Reflect.get(process, "emitWarning")
  Object.assign(process, { emitWarning: () => {} })
  await Promise.all([new Builtin({}, []).ready, importFile("node:os", import.meta.filename, {})])
  Object.assign(process, { emitWarning })
  Module.registerHooks({
    resolve: (specifier, context, next) => {
      const resolved = next(specifier, context)
      const member = GroupedFunction.current()
      const isOwn = resolved.url.startsWith("node:") || StackTraces.isOwnFile(context.parentURL ?? "")
      if (member === undefined || isOwn) return resolved
      member.leave(loadsFiles)
      if (member.isUnloaded) throw new Error(loadsFiles)
      return resolved
    }
  })
}
