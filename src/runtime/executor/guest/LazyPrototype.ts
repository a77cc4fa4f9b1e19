/** Patches a Fetch API class so that its members also work on lazy objects.
 *
 * A lazy object is a cheap stand-in for a native `Request` or `Response`. It inherits the native prototype but lacks
 * the internal state, so each patched member delegates to a real object that is created on demand. */
import { markAsUncloneable } from "node:worker_threads"

export type Member<Light> = (light: Light, values: ReadonlyArray<unknown>) => unknown

export interface Options<Light> {
  /** Returns the value if it is a lazy object. */
  readonly of: (value: unknown) => Light | undefined
  readonly real: (light: Light) => object
  /** The members that can be implemented without a real object. */
  readonly own: Readonly<Record<string, Member<Light>>>
}

/** Replaces the members of `prototype`, preserving their names, lengths and attributes. */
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

/** Makes lazy objects pass `instanceof` and `constructor` checks for the real class. */
export const disguise = (light: { readonly prototype: object }, prototype: object): void => {
  Reflect.deleteProperty(light.prototype, "constructor")
  Object.setPrototypeOf(light.prototype, prototype)
}

/** Makes `structuredClone` reject a lazy object, as it rejects a real one. */
export const bind = markAsUncloneable
