/** Puts the globals and the core modules under the `ChangeGuard`. */
import process from "node:process"
import Vm from "node:vm"
import * as FunctionScope from "../guest/FunctionScope.ts"
import type { ChangeGuard } from "./ChangeGuard.ts"
import * as GroupedFunction from "./GroupedFunction.ts"
import * as Harmless from "./Harmless.ts"
import * as Origin from "./Origin.ts"
import * as Primordials from "./Primordials.ts"
import * as Snapshot from "./Snapshot.ts"

/** A member can reach the classes of these modules without importing them, as through a request. */
const ambientModules = "process console events stream buffer module net http fs fs/promises".split(" ")

const watchedModules = new WeakSet<object>()

/** Intercepts the functions that change a setting of the whole process. */
const guardSetters = (guard: ChangeGuard, exports: object, id: string): void => {
  for (const key of Object.keys(exports).filter(Harmless.isSetter)) {
    const original: unknown = Reflect.get(exports, key)
    if (typeof original !== "function") continue
    const path = `${id}.${key}`
    const guarded = (...values: ReadonlyArray<unknown>): unknown => {
      const member = Harmless.isCall(path, values, process.pid) ? undefined : GroupedFunction.current()
      if (member?.isLoading || member?.isUnloaded) member.refuse(`${Origin.subjectOf(member)} calls ${path}`)
      const result: unknown = Reflect.apply(original, exports, values)
      if (member !== undefined) FunctionScope.run(undefined, () => guard.abandon(member, `calls ${path}`))
      return result
    }
    const known = Snapshot.find(exports)
    if (known === undefined) Reflect.set(exports, key, guarded)
    else Snapshot.redefine(known, key, Primordials.assigned(guarded))
  }
}

/** A class must keep its identity, so it gets no view. `node:module` needs one for its `createRequire`. */
const rootOf = (guard: ChangeGuard, id: string, object: object): Harmless.Owner & { readonly object: object } => {
  watchedModules.add(object)
  guardSetters(guard, object, id)
  return { object, path: id, kind: typeof object === "function" && id !== "module" ? "class" : "namespace" }
}

/** Call it before a member gets a core module's exports. */
export const watchModule = (guard: ChangeGuard, specifier: string): void =>
  FunctionScope.run(undefined, () => {
    const exports = process.getBuiltinModule(specifier)
    if (exports === undefined || watchedModules.has(exports)) return
    const id = specifier.replace(/^node:/, "")
    Snapshot.watch([rootOf(guard, id, exports)])
    if ("promises" in exports) watchModule(guard, `${id}/promises`)
  })

/** Intercepts definitions, which would otherwise replace an accessor of `Overrides`, or could not be undone. */
const guardDefinitions = (guard: ChangeGuard): void => {
  const { defineProperties, defineProperty } = Object
  /** Returns true if it has handled a definition. */
  const define = (object: object, name: PropertyKey, descriptor: PropertyDescriptor): boolean => {
    const owner = Snapshot.find(object)
    const member = owner && GroupedFunction.current()
    if (owner === undefined || member === undefined) return false
    const key = typeof name === "symbol" ? name : `${name}`
    const actual = Primordials.describe(object, key)
    if (actual?.configurable === false) return false
    return FunctionScope.run(undefined, () => {
      const target = { owner, key }
      if ((guard.isEvaluating && owner.kind !== "namespace") || !guard.overrides.isPossible(target)) {
        return Primordials.put(object, key, { ...descriptor, configurable: true })
      }
      const own = guard.overrides.of(member, owner).descriptors[key]
      const merged = {}
      Primordials.put(merged, key, own === undefined ? guard.overrides.original(target) : own ?? undefined)
      guard.intercept(member, target, Primordials.describe(defineProperty(merged, key, descriptor), key))
      return true
    })
  }
  const replacements = {
    defineProperty: (object: object, key: PropertyKey, descriptor: PropertyDescriptor): object =>
      define(object, key, descriptor) ? object : defineProperty(object, key, descriptor),
    defineProperties: (object: object, all: PropertyDescriptorMap): object => {
      if (Snapshot.find(object) === undefined) return defineProperties(object, all)
      for (const key of Reflect.ownKeys({ ...all })) replacements.defineProperty(object, key, Reflect.get(all, key))
      return object
    }
  }
  Object.assign(Object, replacements)
  Reflect.defineProperty = (object, key, descriptor) =>
    define(object, key, descriptor) || Primordials.defineProperty(object, key, descriptor)
}

/** A global that does not exist is looked up in the global object's prototype, which answers with the member's own. */
const routeNewGlobals = (guard: ChangeGuard): void => {
  const global = globalThis
  const findOwn = (key: Primordials.Key): PropertyDescriptor | undefined => {
    const member = GroupedFunction.current()
    const owner = Snapshot.find(global)
    const own = member && owner && guard.overrides.of(member, owner)
    own?.onAccess?.(key)
    return own?.descriptors[key] ?? undefined
  }
  const handler: ProxyHandler<object> = {
    has: (target, key) => findOwn(key) !== undefined || key in target,
    get: (target, key, receiver) => {
      const own = findOwn(key)
      return own === undefined ? Primordials.get(target, key, receiver) : Primordials.read(own, receiver)
    },
    set: (target, key, value, receiver) => {
      const member = GroupedFunction.current()
      const owner = Snapshot.find(receiver)
      if (member === undefined || owner === undefined) return Primordials.set(target, key, value, receiver)
      const own = findOwn(key) ?? Primordials.assigned(value)
      if (own.writable === true) guard.intercept(member, { owner, key }, { ...own, value })
      else own.set?.call(receiver, value)
      return own.writable ?? own.set !== undefined
    }
  }
  Object.setPrototypeOf(global, new Proxy(Object.create(Object.getPrototypeOf(global)), handler))
}

/** Lists JavaScript's own objects, including the prototypes that no global leads to. */
const listLanguage = (): ReadonlyArray<readonly [path: string, object: unknown]> => {
  const names: ReadonlyArray<string> = Vm.runInNewContext("Object.getOwnPropertyNames(this)")
  const samples = [
    [].values(),
    [].values().drop(0),
    new Map().values(),
    new Set().values(),
    ""[Symbol.iterator](),
    "".matchAll(/./g),
    async () => {},
    function*() {},
    async function*() {}
  ]
  return [
    ...names.filter((name) => name !== "globalThis" && name !== "console")
      .map((name) => [name, Reflect.get(globalThis, name)] as const),
    ...samples.map((each) =>
      [`${Reflect.get(each, Symbol.toStringTag)}.prototype`, Object.getPrototypeOf(each)] as const
    )
  ]
}

/** Takes the snapshot. Call it after Shoal's own patches. */
export const install = (guard: ChangeGuard): void => {
  guardDefinitions(guard)
  routeNewGlobals(guard)
  Snapshot.watch(listLanguage().map(([path, object]) => ({ path, object, kind: "language" })))
  const timer = setTimeout(() => {}).close()
  Snapshot.watch([
    { object: globalThis, path: "globalThis", kind: "namespace" },
    ...ambientModules.map((id) => rootOf(guard, id, process.getBuiltinModule(id) ?? {})),
    { object: timer.constructor, path: "Timeout", kind: "class" }
  ])
  // Packages assign to it at any time, and it would receive the neighbors' errors until the next comparison.
  const owner = Snapshot.find(Error)
  if (owner !== undefined) guard.overrides.trap({ owner, key: "prepareStackTrace" })
  // Handlers often add this during a call, with the same code, so a busy group could not tell who did.
  const bigInt = Snapshot.find(BigInt.prototype)
  if (bigInt !== undefined) guard.overrides.trap({ owner: bigInt, key: "toJSON" })
  // Polyfills find the real global object with `Function("return this")()`, and the bundle must see their change at once.
  const global = Snapshot.find(globalThis)
  if (global !== undefined) {
    for (const key of ["console", "fetch"]) guard.overrides.trap({ owner: global, key })
  }
}
