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
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as StackTraces from "../StackTraces.ts"
import * as Member from "./Member.ts"
import * as MemberUrl from "./MemberUrl.ts"
import { evaluateMs } from "./StallDetector.ts"

/** A member's memory, as a constant and as a multiple of its source's size. */
const baseMb = 0.15
const sourceFactor = 8
const mapMark = "\n//# sourceMappingURL=data:"
const loadsFiles = "it loads modules from files"

const wrap = async (exports: Readonly<Record<string, unknown>>): Promise<Vm.Module> => {
  const module = new Vm.SyntheticModule(Object.keys(exports), () => {
    for (const [name, value] of Object.entries(exports)) module.setExport(name, value)
  })
  if (module.status === "unlinked") await module.link(() => module)
  await module.evaluate()
  return module
}

const builtins = new Map<string, Promise<Vm.Module>>()
/** The named exports of these modules are values that each member has its own of. */
const ownBuiltins = FunctionScope.local(() => new Map<string, Promise<Vm.Module>>())

const importBuiltin = (specifier: string): Promise<Vm.Module> => {
  const id = specifier.startsWith("node:") ? specifier : `node:${specifier}`
  const isOwn = id === "node:process"
  const cache = isOwn ? ownBuiltins() : builtins
  const load = async (): Promise<Vm.Module> => wrap({ ...await import(id), ...isOwn && { env: process.env } })
  const module = cache.get(id) ?? (isOwn ? load() : FunctionScope.run(undefined, load))
  cache.set(id, module)
  return module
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

const compile = (member: Member.Member): Vm.SourceTextModule => {
  const { bundlePath: filename } = member.start
  const url = pathToFileURL(filename).href
  const fragment = MemberUrl.fragmentOf(member.id)
  const source = readSource(filename)
  member.sizeMb = baseMb + sourceFactor * source.length / 2 ** 20
  StackTraces.follow(filename, fragment)
  const resolve = (specifier: string): string =>
    /^(?:\.{0,2}\/|[a-z]+:)/.test(specifier) ? new URL(specifier, url).href : resolveBare(specifier, filename)
  return new Vm.SourceTextModule(source, {
    identifier: url + fragment,
    initializeImportMeta: (meta) =>
      Object.assign(meta, { url, filename, dirname: Path.dirname(filename), main: false, resolve }),
    importModuleDynamically: (specifier, _, attributes) =>
      isBuiltin(specifier) ? importBuiltin(specifier) : importFile(specifier, filename, attributes)
  })
}

const resolveBare = (specifier: string, filename: string): string =>
  isBuiltin(specifier) ? `node:${specifier}` : pathToFileURL(Module.createRequire(filename).resolve(specifier)).href

/** Resolves to the bundle's exports. Call it in the member's scope. `measure` wraps the top-level code. */
export const load = async (
  member: Member.Member,
  measure: (evaluate: () => Promise<void>) => Promise<void>
): Promise<unknown> => {
  const module = compile(member)
  await module.link((specifier) => {
    if (isBuiltin(specifier)) return importBuiltin(specifier)
    member.leave(loadsFiles)
    throw new Error(loadsFiles)
  })
  try {
    await measure(() => module.evaluate({ timeout: evaluateMs }))
  } catch (error) {
    if (Reflect.get(Object(error), "code") !== "ERR_SCRIPT_EXECUTION_TIMEOUT") throw error
    member.leave(`it blocked the event loop for ${evaluateMs / 1000} s while loading`, GroupControl.tooSlow)
    throw error
  }
  return module.namespace
}

export const install = async (): Promise<void> => {
  // The first use of these features warns that they are experimental.
  const emitWarning: unknown = Reflect.get(process, "emitWarning")
  Object.assign(process, { emitWarning: () => {} })
  await Promise.all([wrap({}), importFile("node:os", import.meta.filename, {})])
  Object.assign(process, { emitWarning })
  Module.registerHooks({
    resolve: (specifier, context, next) => {
      const resolved = next(specifier, context)
      const member = Member.current()
      const isOwn = resolved.url.startsWith("node:") || StackTraces.isOwnFile(context.parentURL ?? "")
      if (member === undefined || isOwn) return resolved
      member.leave(loadsFiles)
      if (member.isUnloaded) throw new Error(loadsFiles)
      return resolved
    }
  })
}
