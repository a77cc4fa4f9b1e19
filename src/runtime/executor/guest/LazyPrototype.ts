/** Patches a Fetch API class so that its members also work on lazy objects.
 *
 * A lazy object is a cheap stand-in for a native `Request`, `Response` or `Headers`. It inherits the native
 * prototype but lacks the internal state, so each patched member delegates to a real object that is created on
 * demand. */
import { markAsUncloneable } from "node:worker_threads"
import * as FetchClasses from "./FetchClasses.ts"

export type Member<Light> = (light: Light, values: ReadonlyArray<unknown>) => unknown

export interface Options<Light> {
  /** Returns the value if it is a lazy object. */
  readonly of: (value: unknown) => Light | undefined
  readonly real: (light: Light) => object
  /** The members that can be implemented without a real object. */
  readonly getters: Readonly<Record<string, Member<Light>>>
  readonly methods: Readonly<Record<string | symbol, Member<Light>>>
}

/** Replaces the members of `prototype`, preserving their names, lengths and attributes. */
const overlay = <Light>(prototype: object, { getters, methods, of, real }: Options<Light>): void => {
  const own: Options<Light>["methods"] = { ...getters, ...methods }
  // Node.js recognizes its own `Headers` by an iterator that is the same function as `entries`.
  const replacements = new Map<unknown, unknown>()
  for (const key of Reflect.ownKeys(prototype)) {
    const descriptor = Object.getOwnPropertyDescriptor(prototype, key)
    if (descriptor === undefined || key === "constructor") continue
    const get: ((this: unknown) => unknown) | undefined = Reflect.get(descriptor, "get")
    const value: unknown = descriptor.value
    const quick = Object.hasOwn(own, key) ? own[key] : undefined
    if (get !== undefined) {
      const replaced = {
        get [key](): unknown {
          const light = of(this)
          if (light === undefined) return get.call(this)
          return quick === undefined ? get.call(real(light)) : quick(light, none)
        }
      }
      const { enumerable = true } = descriptor
      Object.defineProperty(prototype, key, { ...Object.getOwnPropertyDescriptor(replaced, key), enumerable })
    } else if (typeof value === "function") {
      const replaced: unknown = replacements.get(value) ?? Reflect.get({
        [key](...values: ReadonlyArray<unknown>): unknown {
          const light = of(this)
          if (light === undefined) return Reflect.apply(value, this, values)
          return quick === undefined ? Reflect.apply(value, real(light), values) : quick(light, values)
        }
      }, key)
      if (typeof replaced !== "function") continue
      replacements.set(value, replaced)
      Object.defineProperty(replaced, "length", { value: value.length, configurable: true })
      Object.defineProperty(prototype, key, { ...descriptor, value: replaced })
    }
  }
}

const none: ReadonlyArray<unknown> = []

/** Makes the instances of `Class` pass for instances of a native class. Until that class has loaded, they have only
 * their own members, and looking up any other loads it. */
export const install = <Light>(
  Class: { readonly prototype: object },
  name: keyof FetchClasses.Natives,
  options: Options<Light>
): void => {
  const { getters, methods, of } = options
  const native = (): object => FetchClasses.load()[name].prototype
  for (const [key, member] of Object.entries(getters)) {
    const get = function(this: unknown): unknown {
      const light = of(this)
      return light === undefined ? Reflect.get(native(), key, this) : member(light, none)
    }
    Object.defineProperty(Class.prototype, key, { get, configurable: true, enumerable: true })
  }
  for (const key of Reflect.ownKeys(methods)) {
    const member: Member<Light> = Reflect.get(methods, key)
    const value = function(this: unknown, ...values: ReadonlyArray<unknown>): unknown {
      const light = of(this)
      return light === undefined ? Reflect.apply(Reflect.get(native(), key), this, values) : member(light, values)
    }
    Object.defineProperty(Class.prototype, key, { value, configurable: true, enumerable: true, writable: true })
  }
  const placeholder = {}
  Reflect.deleteProperty(Class.prototype, "constructor")
  // Awaiting an object reads its `then`.
  Object.setPrototypeOf(Class.prototype, FetchClasses.loadOnUse(placeholder, ["then"]))
  FetchClasses.onLoad(({ [name]: { prototype } }) => {
    overlay(prototype, options)
    for (const key of Reflect.ownKeys({ ...getters, ...methods })) Reflect.deleteProperty(Class.prototype, key)
    // A `for...in` loop that has just triggered this does not look beyond the placeholder.
    Object.defineProperties(placeholder, Object.getOwnPropertyDescriptors(prototype))
    for (const heir of [placeholder, Class.prototype]) Object.setPrototypeOf(heir, prototype)
  })
}

/** Makes `structuredClone` reject a lazy object, as it rejects a real one. */
export const bind = markAsUncloneable
