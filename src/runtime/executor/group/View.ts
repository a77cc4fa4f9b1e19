/** One member's view of the global object or a core module. Reads fall through to the shared object, and writes become
 * the member's `Overrides`, whichever context they happen in. */
import * as Binding from "./Binding.ts"
import type { ChangeGuard } from "./ChangeGuard.ts"
import type { GroupedFunction } from "./GroupedFunction.ts"
import type { Own } from "./Overrides.ts"
import * as Primordials from "./Primordials.ts"
import type * as Snapshot from "./Snapshot.ts"

type Key = Primordials.Key

const { Proxy: NativeProxy } = globalThis

/** `util.inspect` bypasses a proxy's traps, and would print its empty target. */
const printable = {
  [Symbol.for("nodejs.util.inspect.custom")](this: object): object {
    const copy = copies.get(this) ?? {}
    copies.set(this, copy)
    for (const key of Object.keys(copy)) Reflect.deleteProperty(copy, key)
    for (const key of Object.keys(this)) {
      Primordials.put(copy, key, { ...Primordials.describe(this, key), configurable: true })
    }
    return copy
  }
}
/** A view is always printed from the same object, so that its cycles are recognized. */
const copies = new WeakMap<object, object>()

export interface Options {
  readonly guard: ChangeGuard
  readonly member: GroupedFunction
  readonly owner: Snapshot.Shared
  /** Returns the member's counterpart of a shared value. */
  readonly translate: (key: Key, value: unknown) => unknown
}

/** The proxy's target holds only the properties that the invariants of proxies require it to have. */
class Handler implements ProxyHandler<object> {
  readonly proxy: object
  readonly #options: Options
  readonly #object: object
  readonly #own: Own
  #prototype: object | null

  constructor(options: Options) {
    const { guard, member, owner } = options
    this.#options = options
    this.#object = owner.object
    this.#prototype = owner.prototype
    this.#own = guard.overrides.of(member, owner)
    this.proxy = new NativeProxy(
      typeof owner.object === "function" ? owner.object.bind(undefined) : Object.create(printable),
      this
    )
  }

  get(_: object, key: Key, receiver: unknown): unknown {
    const own = this.#findOwn(key)
    if (own) return Primordials.read(own, receiver)
    const { member, translate } = this.#options
    if (own === undefined && Primordials.hasOwn(this.#object, key)) {
      return translate(key, Binding.call(member, Primordials.get, undefined, this.#object, key))
    }
    return Binding.call(member, Primordials.get, undefined, this.#prototype ?? Primordials.makeTable(), key, receiver)
  }

  set(target: object, key: Key, value: unknown, receiver: unknown): boolean {
    const own = this.#findOwn(key)
    if (own?.writable === true && receiver === this.proxy) {
      own.value = value
      this.#own.onChange?.(key)
      return true
    }
    const holder = Primordials.makeTable()
    Primordials.put(holder, key, this.getOwnPropertyDescriptor(target, key))
    return Primordials.set(holder, key, value, receiver)
  }

  has(_: object, key: Key): boolean {
    return this.#hasOwn(key) ||
      Binding.call(this.#options.member, () => key in (this.#prototype ?? {}), undefined) === true
  }

  ownKeys(): Array<Key> {
    const keys = new Set([...Primordials.ownKeys(this.#object), ...Primordials.ownKeys(this.#own.descriptors)])
    return [...keys].filter((key) => this.#hasOwn(key))
  }

  getOwnPropertyDescriptor(target: object, key: Key): PropertyDescriptor | undefined {
    const own = this.#findOwn(key)
    if (own?.configurable === false) Primordials.put(target, key, own)
    if (own !== undefined) return own ?? undefined
    const { member, translate } = this.#options
    const shared = this.#findShared(key)
    if (shared === undefined) return undefined
    if (shared.get === undefined) return { ...shared, configurable: true, value: translate(key, shared.value) }
    const enumerable = shared.enumerable === true
    const get = (): unknown => translate(key, Binding.call(member, Primordials.read, undefined, shared, this.#object))
    function set(this: object, value: unknown): void {
      Primordials.put(this, key, { ...Primordials.assigned(value), enumerable })
    }
    return { configurable: true, enumerable, get, ...shared.set !== undefined && { set } }
  }

  defineProperty(target: object, key: Key, descriptor: PropertyDescriptor): boolean {
    const merged = Primordials.isExtensible(target) ? {} : target
    const before = this.getOwnPropertyDescriptor(target, key)
    Primordials.put(merged, key, before)
    if (!Primordials.put(merged, key, descriptor)) return false
    const after = Primordials.describe(merged, key)
    // Node.js need not see a change that keeps the value, such as freezing.
    const isSame = before?.value !== undefined && before.value === after?.value
    if (isSame && after?.writable === false) this.#own.descriptors[key] = after
    else if (!isSame || this.#findShared(key)?.configurable !== false) this.#change(key, after)
    else if (after?.configurable === false) this.#own.descriptors[key] = { ...after }
    return after?.configurable === true || Primordials.put(target, key, after)
  }

  deleteProperty(target: object, key: Key): boolean {
    if ((this.#findOwn(key) ?? this.#findShared(key))?.configurable === false) return false
    if (this.#hasOwn(key)) this.#change(key, undefined)
    if (this.#findShared(key) === undefined) delete this.#own.descriptors[key]
    return Primordials.deleteProperty(target, key)
  }

  getPrototypeOf(): object | null {
    return this.#prototype
  }

  setPrototypeOf(target: object, prototype: object | null): boolean {
    if (Primordials.isExtensible(target)) this.#prototype = prototype
    return this.#prototype === prototype
  }

  preventExtensions(target: object): boolean {
    for (const key of this.ownKeys()) Primordials.put(target, key, this.getOwnPropertyDescriptor(target, key))
    Primordials.setPrototypeOf(target, this.#prototype)
    return Reflect.preventExtensions(target)
  }

  #findOwn(key: Key): PropertyDescriptor | null | undefined {
    this.#own.onAccess?.(key)
    return this.#own.descriptors[key]
  }

  #findShared(key: Key): PropertyDescriptor | undefined {
    const { guard: { overrides }, owner } = this.#options
    const actual = Primordials.getOwnPropertyDescriptor(this.#object, key)
    return overrides.isAccessor({ owner, key }, actual) ? overrides.original({ owner, key }) : actual
  }

  #hasOwn(key: Key): boolean {
    const own = this.#findOwn(key)
    return own !== null && (own ?? this.#findShared(key)) !== undefined
  }

  #change(key: Key, descriptor: PropertyDescriptor | undefined): void {
    const { guard, member, owner } = this.#options
    guard.intercept(member, { owner, key }, descriptor)
  }
}

export const make = (options: Options): object => new Handler(options).proxy
