/** The built-in functions as they were before any member loaded, for code that must work while they are patched. PURE. */

export const {
  apply,
  defineProperty,
  deleteProperty,
  get,
  getOwnPropertyDescriptor,
  getPrototypeOf,
  isExtensible,
  ownKeys,
  set,
  setPrototypeOf
} = Reflect
export const { hasOwn, is } = Object
const { assign, create } = Object

export type Key = string | symbol

/** Unlike a `Map`, a table is read without calling a method. */
export type Table<A> = Record<PropertyKey, A | undefined>

export const makeTable = <A>(): Table<A> => create(null)

export const isObject = (value: unknown): value is object =>
  typeof value === "function" || (typeof value === "object" && value !== null)

/** Returns a descriptor that inherits nothing from `Object.prototype`. */
export const describe = (owner: object, key: Key): PropertyDescriptor | undefined => {
  const descriptor = getOwnPropertyDescriptor(owner, key)
  return descriptor && assign(create(null), descriptor)
}

/** Defines a property, or deletes it if there is no descriptor. */
export const put = (owner: object, key: Key, descriptor: PropertyDescriptor | undefined): boolean =>
  descriptor === undefined ? deleteProperty(owner, key) : defineProperty(owner, key, descriptor)

export const read = (
  descriptor: { readonly get?: () => unknown; readonly value?: unknown },
  receiver: unknown
): unknown => descriptor.get === undefined ? descriptor.value : apply(descriptor.get, receiver, [])

/** The descriptor that an assignment to a new property creates. */
export const assigned = (value: unknown): PropertyDescriptor => ({
  value,
  writable: true,
  enumerable: true,
  configurable: true
})
