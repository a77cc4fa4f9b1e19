/** Makes the members of a class of the Fetch standard work on its light stand-ins too.
 *
 * A stand-in inherits from the prototype of the class, so that it has every member; but what those look for in their object
 * is not there. So each member looks first whether it has to do with a stand-in, and then uses the real object behind it.
 * Boundary: what is answered without the real object is up to the class of the stand-in. */
import { markAsUncloneable } from "node:worker_threads"

export type Member<Light> = (light: Light, values: ReadonlyArray<unknown>) => unknown

export interface Options<Light> {
  /** The stand-in itself, or undefined for any other value. */
  readonly of: (value: unknown) => Light | undefined
  readonly real: (light: Light) => object
  /** What needs no real object, by name of the member. */
  readonly own: Readonly<Record<string, Member<Light>>>
}

/** Replaces the members of `prototype`, with the names, lengths and attributes that they had. */
export const overlay = <Light>(prototype: object, { of, own, real }: Options<Light>): void => {
  for (const key of Reflect.ownKeys(prototype)) {
    const descriptor = Object.getOwnPropertyDescriptor(prototype, key)
    if (descriptor === undefined || key === "constructor") continue
    const get: ((this: unknown) => unknown) | undefined = Reflect.get(descriptor, "get")
    const value: unknown = descriptor.value
    const quick = typeof key === "string" && Object.hasOwn(own, key) ? own[key] : undefined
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
      const replaced: unknown = Reflect.get({
        [key](...values: ReadonlyArray<unknown>): unknown {
          const light = of(this)
          if (light === undefined) return Reflect.apply(value, this, values)
          return quick === undefined ? Reflect.apply(value, real(light), values) : quick(light, values)
        }
      }, key)
      if (typeof replaced !== "function") continue
      Object.defineProperty(replaced, "length", { value: value.length, configurable: true })
      Object.defineProperty(prototype, key, { ...descriptor, value: replaced })
    }
  }
}

const none: ReadonlyArray<unknown> = []

/** Lets objects of `light` pass for objects of the class of `prototype`. */
export const disguise = (light: { readonly prototype: object }, prototype: object): void => {
  Reflect.deleteProperty(light.prototype, "constructor")
  Object.setPrototypeOf(light.prototype, prototype)
}

/** Objects of these classes cannot be sent to other threads, and neither can their stand-ins. */
export const bind = markAsUncloneable
