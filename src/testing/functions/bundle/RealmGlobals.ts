/** Makes globals, relative paths, stack traces, `listen` and `process` act for the running instance's `Realm`. */
import * as Module from "node:module"
import * as Net from "node:net"
import * as Path from "node:path"
import process from "node:process"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"
import * as ListenInterceptor from "../../../runtime/executor/guest/ListenInterceptor.ts"
import * as Globals from "../Globals.ts"
import * as Outbound from "./Outbound.ts"
import type { Realm } from "./Realm.ts"

type Restore = Globals.Restore

/** The built-in globals that each instance may replace. */
const replaceable: ReadonlyArray<string> = [
  "crypto",
  "navigator",
  "fetch",
  "File",
  "FormData",
  "Headers",
  "Request",
  "Response",
  "WebSocket"
]

const current = (): Realm | undefined => Globals.current()?.realm

/** An assignment to a missing property reaches the prototype, which keeps the value for the running instance. */
const separateNewGlobals = (): Restore => {
  const original: object = Object.getPrototypeOf(globalThis)
  const prototype = new Proxy(original, {
    has: (target, name) => current()?.globals.has(name) === true || name in target,
    get: (target, name, receiver) => {
      const globals = current()?.globals
      return globals?.has(name) === true ? globals.get(name) : Reflect.get(target, name, receiver)
    },
    set: (target, name, value, receiver) =>
      current()?.globals.set(name, value) !== undefined || Reflect.set(target, name, value, receiver)
  })
  Object.setPrototypeOf(globalThis, prototype)
  return () => void Object.setPrototypeOf(globalThis, original)
}

/** Lets each instance replace a property for itself alone, as the router does to emulate another platform. */
const separate = (owner: object, name: string): Restore => {
  let shared: unknown = Reflect.get(owner, name)
  const wasOwn = Object.hasOwn(owner, name)
  const values = new WeakMap<Realm, unknown>()
  const get = (): unknown => {
    const realm = current()
    return realm !== undefined && values.has(realm) ? values.get(realm) : shared
  }
  function set(this: object, value: unknown): void {
    const realm = current()
    if (this !== owner) Object.defineProperty(this, name, { value, writable: true, configurable: true })
    else if (realm === undefined) shared = value
    else values.set(realm, value)
  }

  Object.defineProperty(owner, name, { get, set, configurable: true })
  return () => {
    if (Reflect.get(Object(Object.getOwnPropertyDescriptor(owner, name)), "get") !== get) return
    if (wasOwn) Object.defineProperty(owner, name, { value: shared, writable: true })
    else Reflect.deleteProperty(owner, name)
  }
}

/** Turns the definition of a global into an assignment, which only the running instance sees. `@hono/node-server`
 * defines its own `Request` and `Response`, which would otherwise reach every later function and test. A getter or
 * another built-in global, such as Undici's dispatcher, cannot be separated, so it is restored afterward. */
const separateDefinitions = (): ReadonlyArray<Restore> => {
  const originals = new Map<PropertyKey, PropertyDescriptor | undefined>()
  const define = (key: unknown, descriptor: PropertyDescriptor): void => {
    const name = typeof key === "symbol" ? key : String(key)
    const original = Object.getOwnPropertyDescriptor(globalThis, name)
    if ("value" in descriptor && (original === undefined || replaceable.includes(String(name)))) {
      return void Reflect.set(globalThis, name, descriptor.value)
    }

    if (!originals.has(name)) originals.set(name, original)
    const removable = { ...descriptor, configurable: original?.configurable ?? true }
    Globals.run(undefined, () => Object.defineProperty(globalThis, name, removable))
  }
  const defineOne = (result: unknown): Globals.RealmMethod => ({ original, values }) => {
    if (values[0] !== globalThis) return original(...values)
    define(values[1], Object(values[2]))
    return result
  }
  const defineMany: Globals.RealmMethod = ({ original, values }) => {
    if (values[0] !== globalThis) return original(...values)
    const descriptors: Record<PropertyKey, PropertyDescriptor> = Object(values[1])
    for (const name of Reflect.ownKeys(descriptors)) define(name, Object(descriptors[name]))
    return globalThis
  }
  const restore = (): void => {
    for (const [name, original] of originals) {
      if (original === undefined) Reflect.deleteProperty(globalThis, name)
      else Reflect.defineProperty(globalThis, name, original)
    }
  }

  return [
    Globals.overrideInRealm(Object, "defineProperty", defineOne(globalThis)),
    Globals.overrideInRealm(Reflect, "defineProperty", defineOne(true)),
    Globals.overrideInRealm(Object, "defineProperties", defineMany),
    restore
  ]
}

/** Returns the positions of the paths among the arguments of a function in `node:fs`. */
const pathsOf = (name: string): ReadonlyArray<number> => {
  if (name.startsWith("symlink")) return [1]
  return /^(?:copyFile|cp|link|rename)/.test(name) ? [0, 1] : [0]
}

/** A process has only one working directory, so relative paths are resolved before the system sees them. */
const resolvePaths = (fs: object): ReadonlyArray<Restore> =>
  Object.keys(fs).filter((name) => /^(?!glob)[a-z]/.test(name)).map((name) =>
    Globals.overrideInRealm(fs, name, ({ original, realm, values }) => {
      const resolved = values.map((value, at) => {
        const isRelative = typeof value === "string" && pathsOf(name).includes(at) && !Path.isAbsolute(value)
        return isRelative && value !== "" ? Path.join(realm.cwd, value) : value
      })
      return original(...resolved)
    })
  )

/** A function's listeners would otherwise outlive it, and keep signals and errors from the test runner. */
const followListeners = (): Restore => {
  const onListener = (event: string, listener: () => void): void =>
    current()?.onClose(() => process.off(event, listener))
  process.on("newListener", onListener)
  return () => void process.off("newListener", onListener)
}

const overrideAll = (): ReadonlyArray<Restore> => {
  const fs = process.getBuiltinModule("node:fs")
  const listen = ListenInterceptor.wrap(Reflect.get(Object(Net.Server.prototype), "listen"))
  const restores = [
    separateNewGlobals(),
    Globals.overrideInRealm(Net.Server.prototype, "listen", ({ self, values }) => Reflect.apply(listen, self, values)),
    separate(NodeHttp.Server.prototype, "listen"),
    ...separateDefinitions(),
    ...replaceable.map((name) => separate(globalThis, name)),
    ...resolvePaths(fs),
    ...resolvePaths(fs.promises),
    Globals.overrideInRealm(process, "cwd", ({ realm }) => realm.cwd),
    Globals.overrideInRealm(process, "chdir", ({ realm, values }) => {
      realm.cwd = Path.resolve(String(values[0]))
    }),
    Globals.overrideInRealm(process, "exit", ({ values }) => {
      throw new Error(`the function called process.exit(${values.join()})`)
    }),
    Globals.overrideInRealm(
      Error,
      "prepareStackTrace",
      ({ realm, values: [error, frames] }) => realm.formatStack(Object(error), Object(frames))
    ),
    // This warning would tell the user to edit a temporary file.
    Globals.overrideInRealm(
      process,
      "emitWarning",
      ({ original, values }) =>
        Object(values[1]).code === "MODULE_TYPELESS_PACKAGE_JSON" ? undefined : original(...values)
    ),
    followListeners(),
    ...Outbound.intercept()
  ]
  Module.syncBuiltinESMExports()
  return [...restores, Module.syncBuiltinESMExports]
}

/** Call it after `Globals.install`, and restore the two in reverse order. */
export const install: () => Restore = Globals.share(overrideAll)
