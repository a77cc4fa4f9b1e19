/** Lists the changes to shared objects that do no harm. A member that makes any other change leaves its group. PURE. */
import type { Key } from "./Primordials.ts"

export interface Owner {
  /** Names the object, as in `http.Agent.prototype`. */
  readonly path: string
  /** - `namespace`: the global object or a core module, which each member sees through a `View`.
   * - `language`: a part of JavaScript itself. Node.js keeps private copies of these for its own use.
   * - `class`: a class of Node.js, or its prototype.
   * - `data`: any other object. */
  readonly kind: "namespace" | "language" | "class" | "data"
}

export const pathOf = (owner: string, key: Key): string =>
  typeof key === "symbol" ? `${owner}[${key.description}]` : owner === "globalThis" ? key : `${owner}.${key}`

const bookkeeping =
  /^(?:RegExp\.(?:\$.|input|last\w+|\w+Context)|process\.(?:env|moduleLoadList|stdin|exitCode|title)|\w+\.globalAgent)$/

/** Whether a property holds state that JavaScript or Node.js itself updates, or that each member has its own of. */
export const isInternal = (owner: string, key: Key, descriptor: PropertyDescriptor | undefined): boolean => {
  if (typeof descriptor?.value === "function" || owner.endsWith(".prototype")) return false
  if (typeof key === "string") return key.startsWith("_") || bookkeeping.test(pathOf(owner, key))
  return Symbol.keyFor(key) === undefined && key.description?.startsWith("Symbol.") !== true
}

/** Whether a setting may change for the whole group, because it only adds stack frames or affects a warning. */
export const isForAll = (path: string, value: unknown): boolean =>
  typeof value === "number" &&
  (path === "events.defaultMaxListeners" || (path === "Error.stackTraceLimit" && value >= 10))

/** JavaScript's objects that nothing inherits from, so only code that names an addition finds it. */
const standalone = /^(?:Math|JSON|Reflect|Atomics|Intl)$/
/** A shorter variable can occur in any text by chance. */
const minVariableLength = 8

/** Whether members share a value that one of them assigns to a new property. An object may hold credentials, and a boolean
 * usually marks a patch that the neighbors do not have. */
export const isSharedData = (owner: Owner, value: unknown, variables: ReadonlyArray<string>): boolean =>
  standalone.test(owner.path) && (typeof value === "number" || (typeof value === "string" &&
    !variables.some((each) => each.length < minVariableLength ? value === each : value.includes(each))))

/** Whether a group ignores a property, so that Node.js need not see a member's value. */
export const isUnused = (path: string): boolean => path === "process.exitCode"

export interface Override {
  readonly owner: Owner
  readonly key: Key
  /** The property that it hides, which may be inherited. */
  readonly hides: "nothing" | "value" | "setter"
  readonly isLoading: boolean
}

/** Node.js needs no notice of an assignment to these. */
const plainSetters = /^(?:(?:process|console)\..*|https?\.globalAgent|fs\.\w+Stream)$/

/** Whether a member can stay in its group with its own value for a property. */
export const canStay = ({ hides, isLoading, key, owner: { kind, path } }: Override): boolean => {
  switch (kind) {
    case "namespace":
      return hides !== "setter" || path === "globalThis" || plainSetters.test(pathOf(path, key))
    case "language":
      // A polyfill is installed before any neighbor runs again. Promises carry the context that selects a member's value.
      return hides === "nothing" || key === "prepareStackTrace" || (isLoading && path !== "Promise.prototype")
    case "class":
      // The router of a function with routes wraps `listen`, which only a member's own code calls.
      return hides === "nothing" || (isLoading && pathOf(path, key) === "http.Server.prototype.listen")
    case "data":
      return false
  }
}

const harmlessCalls = /^set(?:Timeout|Interval|Immediate|MaxListeners|SourceMaps\w+)$/

/** Whether a core module's function may change a setting that no property shows, as `dns.setServers` does. */
export const isSetter = (name: string): boolean => /^(?:set|register)/.test(name) && !harmlessCalls.test(name)

/** Whether a call to a setter affects only code that asks for the result, or another process than `pid`. */
export const isCall = (path: string, [first, second]: ReadonlyArray<unknown>, pid: number): boolean =>
  path === "os.setPriority"
    ? second !== undefined && first !== 0 && first !== pid
    : path === "v8.setFlagsFromString" && (first === "--expose-gc" || first === "--expose_gc")
