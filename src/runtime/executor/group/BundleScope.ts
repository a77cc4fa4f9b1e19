/** The globals and core modules as one member's bundle sees them.
 *
 * They are bound to the member, not looked up in the async context, so a callback that runs in a neighbor's context still
 * gets its own variables and log. This prevents accidents, and is not a security boundary. */
import Module from "node:module"
import * as Path from "node:path"
import process from "node:process"
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as LogCapture from "../guest/LogCapture.ts"
import * as StackTraces from "../StackTraces.ts"
import * as Binding from "./Binding.ts"
import type { ChangeGuard } from "./ChangeGuard.ts"
import type { GroupedFunction } from "./GroupedFunction.ts"
import * as Overrides from "./Overrides.ts"
import type * as Prelude from "./Prelude.ts"
import * as Primordials from "./Primordials.ts"
import * as SharedObjects from "./SharedObjects.ts"
import * as Snapshot from "./Snapshot.ts"
import * as View from "./View.ts"
import * as Warnings from "./Warnings.ts"

/** The functions that use the running member's variables, listeners, log or connections. */
const scoped = /^(?:(?:process|console|child_process|https?)\.[a-z]|fs\.(?:write|append)|globalThis\.fetch$)/
/** These keep state by label. */
const labeled = /^console\.(?:count|countReset|time|timeEnd|timeLog)$/

const realGlobal = globalThis
const { createRequire, isBuiltin } = Module
const getBuiltinModule = process.getBuiltinModule.bind(process)

export class BundleScope {
  readonly #member: GroupedFunction
  readonly #guard: ChangeGuard
  readonly #onSync: () => void
  readonly #global: object
  /** The member's views, by the shared objects that they stand for. */
  readonly #views = new Map<unknown, object>()
  /** The prelude's variables, with the values that the global object last had for them. */
  readonly #variables = Primordials.makeTable<Prelude.Variable & { known: unknown }>()
  /** A member loads no module from a file, so these only hold what it puts there. */
  readonly #loader = { cache: Primordials.makeTable(), extensions: { ...Reflect.get(Module, "_extensions") } }
  #console: Console | undefined

  /** `onSync` implements `syncBuiltinESMExports`. */
  constructor(member: GroupedFunction, guard: ChangeGuard, onSync: () => void) {
    this.#member = member
    this.#guard = guard
    this.#onSync = onSync
    const owner = Snapshot.find(realGlobal)
    if (owner === undefined) throw new Error("a member is loading before the snapshot was taken")
    this.#global = this.#viewOf(owner)
    const own = guard.overrides.of(member, owner)
    own.onChange = (key) => this.#updateVariable(key)
    own.onAccess = this.#readVariable
    const { bundlePath: path } = member.start
    const module = { exports: {} }
    const commonJs = { __dirname: Path.dirname(path), __filename: path, module, require: this.#createRequire(path) }
    for (const [name, value] of Object.entries({ ...commonJs, ...module })) {
      own.descriptors[name] = { ...Primordials.assigned(value), enumerable: false }
    }
  }

  /** Initializes the prelude's variables, and keeps them equal to the properties of the member's global object. */
  bind(variables: Readonly<Record<string, Prelude.Variable>>): void {
    for (const [name, variable] of Object.entries(variables)) {
      this.#variables[name] = { ...variable, known: undefined }
    }
    Warnings.suppress(() => Object.keys(variables).forEach((name) => this.#updateVariable(name)))
  }

  /** Returns the member's counterpart of a core module. */
  getBuiltin(id: string): unknown {
    return this.#translateModule(this.#loadBuiltin(id))
  }

  /** A core module keeps the functions that it finds in others while it loads, and all members then use those. */
  #loadBuiltin(id: string): unknown {
    const exports = Overrides.bypass(() => Binding.call(this.#member, getBuiltinModule, undefined, id))
    SharedObjects.watchModule(this.#guard, id)
    return exports
  }

  #translateModule(exports: unknown): unknown {
    const shared = Snapshot.find(exports)
    return shared?.kind === "namespace" ? this.#viewOf(shared) : exports
  }

  #createRequire(path: string | URL): NodeJS.Require {
    const shared = createRequire(path)
    const require = (id: string): unknown => {
      if (isBuiltin(id)) this.#loadBuiltin(id)
      return this.#translateModule(Binding.call(this.#member, shared, undefined, id))
    }
    return Object.assign(StackTraces.hide(require), shared, this.#loader)
  }

  #updateVariable(key: Primordials.Key): void {
    const variable = this.#variables[key]
    if (variable === undefined) return
    variable.known = variable.get()
    try {
      variable.known = Primordials.get(this.#global, key)
    } catch {
      variable.known = undefined // The bundle has not asked for the value, so the getter's error is not its concern.
    }
    variable.set(variable.known)
  }

  /** Notices an assignment such as `fetch = wrapper`. */
  readonly #readVariable = (key: Primordials.Key): void => {
    const variable = this.#variables[key]
    if (variable === undefined || Primordials.is(variable.get(), variable.known)) return
    Primordials.set(this.#global, key, variable.known = variable.get())
  }

  #viewOf(owner: Snapshot.Shared): object {
    const known = this.#views.get(owner.object)
    if (known !== undefined) return known
    const translated = Primordials.makeTable<{ readonly shared: unknown; readonly own: unknown }>()
    const view = View.make({
      guard: this.#guard,
      member: this.#member,
      owner,
      translate: (key, shared) => {
        if (!Primordials.isObject(shared) || typeof key !== "string") return shared
        if (translated[key]?.shared !== shared) {
          translated[key] = { shared, own: FunctionScope.run(undefined, () => this.#translate(owner, key, shared)) }
        }
        return translated[key].own
      }
    })
    this.#views.set(owner.object, view)
    return view
  }

  #translate(owner: Snapshot.Shared, key: string, value: object): unknown {
    const shared = Snapshot.find(value)
    if (shared?.kind === "namespace") return this.#viewOf(shared)
    if (typeof value !== "function") return value
    const member = this.#member
    const path = `${owner.path}.${key}`
    switch (path) {
      case "process.getBuiltinModule":
        return (id: string) => this.getBuiltin(id)
      case "module.createRequire":
        return (from: string | URL) => this.#createRequire(from)
      case "module.syncBuiltinESMExports":
        return this.#onSync
      case "worker_threads.Worker":
        return new Proxy(value, {
          construct: (...values) => Binding.call(member, Reflect.construct, undefined, ...values) as object
        })
    }
    const method = labeled.test(path) ? Reflect.get(this.#console ??= LogCapture.consoleOf(), key) : value
    return scoped.test(path) ? Binding.bind(member, method, this.#viewOf(owner)) : value
  }
}
