/** Gives each member its own global variables, and its own copy of the built-ins that libraries commonly replace.
 *
 * This prevents accidents, such as two members that both cache a database client in `globalThis.db`. It is not a security
 * boundary: all other built-in objects are shared. */
import { createRequire } from "node:module"
import * as Path from "node:path"
import process from "node:process"
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as LogCapture from "../guest/LogCapture.ts"
import * as Member from "./Member.ts"

const webGlobals = "fetch console Request Response Headers FormData WebSocket EventSource".split(" ")
/** These keep state by label. */
const statefulMethods = "count countReset time timeEnd timeLog".split(" ")

interface Slot {
  readonly owner: object
  readonly key: string
  readonly accessor: PropertyDescriptor
}

const slots: Array<Slot> = []
/** The member's replacements, by slot. */
const replacements = FunctionScope.local(() => new Map<Slot, unknown>())

/** Turns a property into one that each member can replace for itself. */
const separate = (owner: object, key: string, initial?: () => unknown): void => {
  let shared: unknown = Reflect.get(owner, key)
  let isReplaced = false
  const accessor: PropertyDescriptor = {
    configurable: true,
    enumerable: Object.getOwnPropertyDescriptor(owner, key)?.enumerable ?? false,
    get: () => isReplaced && replacements().has(slot) ? replacements().get(slot) : initial?.() ?? shared,
    set: (value: unknown) => {
      if (Member.current() === undefined) return void (shared = value)
      isReplaced = true
      replacements().set(slot, value)
    }
  }
  const slot: Slot = { owner, key, accessor }
  slots.push(slot)
  Object.defineProperty(owner, key, accessor)
}

/** Takes back the properties that the current member has replaced with `Object.defineProperty`, and keeps its values for
 * it alone. */
export const reclaim = (): void => {
  for (const { accessor, key, owner } of slots) {
    if (Object.getOwnPropertyDescriptor(owner, key)?.get === accessor.get) continue
    const value: unknown = Reflect.get(owner, key)
    if (Reflect.defineProperty(owner, key, accessor)) Reflect.set(owner, key, value)
  }
}

/** Starts with the CommonJS variables that bundled packages may use. */
const variables = FunctionScope.local((): Record<PropertyKey, unknown> => {
  const path = Member.current()?.start.bundlePath
  if (path === undefined) return Object.create(null)
  const module = { exports: {} }
  const values = { __dirname: Path.dirname(path), __filename: path, module, require: createRequire(path) }
  return Object.assign(Object.create(null), values, module)
})

/** An assignment to a global that does not exist reaches the prototype of the global object. */
const separateVariables = (): void => {
  const handler: ProxyHandler<object> = {
    has: (target, key) => key in variables() || key in target,
    get: (target, key, receiver) => key in variables() ? variables()[key] : Reflect.get(target, key, receiver),
    set: (target, key, value, receiver) =>
      receiver === globalThis && Member.current() !== undefined
        ? Reflect.set(variables(), key, value)
        : Reflect.set(target, key, value, receiver)
  }
  Object.setPrototypeOf(globalThis, new Proxy(Object.getPrototypeOf(globalThis), handler))
}

export const install = (): void => {
  const ownConsole = FunctionScope.local(() => LogCapture.consoleOf())
  for (const key of Object.keys(console).filter((key) => typeof Reflect.get(console, key) === "function")) {
    separate(console, key, statefulMethods.includes(key) ? () => Reflect.get(ownConsole(), key) : undefined)
  }
  for (const key of webGlobals) if (key in globalThis) separate(globalThis, key)
  for (const stream of [process.stdout, process.stderr]) separate(stream, "write")
  for (const module of [process.getBuiltinModule("node:http"), process.getBuiltinModule("node:https")]) {
    for (const key of ["request", "get"]) separate(module, key)
  }
  separate(Error, "prepareStackTrace")
  separateVariables()
}
