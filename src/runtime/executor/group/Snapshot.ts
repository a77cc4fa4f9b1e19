/** Records the objects that members share, and finds and undoes changes to them.
 *
 * `revert` runs while any built-in may be patched, so it uses only `Primordials` and indexed loops.
 * Invariants: M5 (only the objects of JavaScript and Node.js are recorded). */
import * as Harmless from "./Harmless.ts"
import * as Primordials from "./Primordials.ts"
import * as Warnings from "./Warnings.ts"

const { describe, getOwnPropertyDescriptor, getPrototypeOf, is, isExtensible, isObject, ownKeys, put } = Primordials

/** Repeats the descriptor's fields in a fixed shape, which makes a comparison several times faster. */
interface Property extends Readonly<Record<keyof PropertyDescriptor, unknown>> {
  readonly key: Primordials.Key
  readonly descriptor: PropertyDescriptor | undefined
  /** The value behind an accessor, whose setter changes it without changing the descriptor. */
  readonly setting: { readonly value: unknown } | undefined
}

const propertyOf = (object: object, key: Primordials.Key, setting: Property["setting"]): Property => {
  const descriptor = describe(object, key)
  const fields: Partial<Property> = descriptor ?? {}
  const { configurable, enumerable, get, set, value, writable } = fields
  return { key, descriptor, setting, configurable, enumerable, get, set, value, writable }
}

export interface Shared extends Harmless.Owner {
  readonly object: object
  readonly prototype: object | null
  readonly isExtensible: boolean
  /** The properties that can change. */
  readonly properties: Array<Property>
  /** All own keys, including those that are not compared. */
  keys: ReadonlyArray<Primordials.Key>
  kind: Harmless.Owner["kind"]
}

export interface Change {
  readonly owner: Shared
  /** Undefined if the object was frozen or got another prototype. */
  readonly key: Primordials.Key | undefined
  /** The changed property, or undefined if it was deleted. */
  readonly descriptor: PropertyDescriptor | undefined
  readonly isUndone: boolean
}

const all: Array<Shared> = []
const byObject = new Map<unknown, Shared>()

export const find: (object: unknown) => Shared | undefined = byObject.get.bind(byObject)

const tryGet = (object: object, key: Primordials.Key): unknown => {
  try {
    return Primordials.get(object, key)
  } catch {
    return undefined // The getter needs an instance, or a feature that is turned off.
  }
}

const functionKeys: ReadonlySet<unknown> = new Set(["length", "name", "prototype", "arguments", "caller"])

/** Most shared objects are plain functions, which have no property that affects their callers. */
const isPlainFunction = (value: object): boolean =>
  typeof value === "function" && !/^[A-Z]/.test(value.name) && ownKeys(value).every((key) => functionKeys.has(key))

type Found = Harmless.Owner & { readonly object: unknown }

/** Records one object, and returns the objects that it refers to. */
const record = (object: object, { kind, path }: Harmless.Owner): ReadonlyArray<Found> => {
  const isPrototype = Object.hasOwn(object, "constructor")
  const keys = ownKeys(object).filter((key) => !Harmless.isInternal(path, key, describe(object, key)))
  // Reading a lazy property redefines it.
  const values = Warnings.suppress(() =>
    keys.map((key): unknown => isPrototype ? describe(object, key)?.value : tryGet(object, key))
  )
  const properties = keys.flatMap((key): ReadonlyArray<Property> => {
    const descriptor = describe(object, key)
    const value = isPrototype || descriptor?.set === undefined
      ? undefined
      : Warnings.suppress(() => tryGet(object, key))
    const setting = value === undefined || !is(value, tryGet(object, key)) ? undefined : { value }
    const isFixed = descriptor?.writable !== true && setting === undefined &&
      (descriptor?.configurable === false || (typeof object === "function" && functionKeys.has(key)))
    return isFixed ? [] : [propertyOf(object, key, setting)]
  })
  const prototype = getPrototypeOf(object)
  const isClass = isPrototype || typeof object === "function"
  const shared: Shared = {
    object,
    path,
    kind: kind === "data" && isClass ? "class" : kind,
    prototype,
    isExtensible: isExtensible(object),
    properties,
    keys: ownKeys(object)
  }
  byObject.set(object, shared)
  if (shared.isExtensible || properties.length > 0) all.push(shared)
  const inner = kind === "language" ? kind : "data"
  const parent: unknown = prototype && describe(prototype, "constructor")?.value?.name
  return [
    ...keys.map((key, at): Found => ({ object: values[at], path: Harmless.pathOf(path, key), kind: inner })),
    { object: prototype, path: typeof parent === "string" ? `${parent}.prototype` : `${path}.__proto__`, kind: inner }
  ]
}

/** Records some objects, and everything that they lead to. Each object is named by its shortest path. */
export const watch = (roots: ReadonlyArray<Found>): void => {
  const queue = [...roots]
  for (const { object, ...owner } of queue) {
    const known = find(object)
    if (known !== undefined && owner.kind === "namespace") known.kind = owner.kind
    if (known === undefined && isObject(object) && !isPlainFunction(object)) queue.push(...record(object, owner))
  }
}

/** Changes a shared property on Shoal's behalf. */
export const redefine = (owner: Shared, key: Primordials.Key, descriptor: PropertyDescriptor | undefined): void => {
  if (!put(owner.object, key, descriptor)) return
  const at = owner.properties.findIndex((property) => property.key === key)
  const [former] = at === -1 ? [] : owner.properties.splice(at, 1)
  owner.keys = owner.keys.filter((each) => each !== key).concat(descriptor === undefined ? [] : [key])
  if (descriptor === undefined) return
  const setting = former?.setting && { value: tryGet(owner.object, key) }
  owner.properties.push(propertyOf(owner.object, key, setting))
}

/** Returns a property as it was recorded, without any change that has yet to be found. */
export const recorded = ({ keys, object, properties }: Shared, key: Primordials.Key): PropertyDescriptor | undefined =>
  properties.find((each) => each.key === key)?.descriptor ?? (keys.includes(key) ? describe(object, key) : undefined)

const isSame = (now: PropertyDescriptor | undefined, then: Property): boolean =>
  now !== undefined && now.configurable === then.configurable &&
  now.enumerable === then.enumerable &&
  (then.writable === undefined
    ? now.get === then.get && now.set === then.set
    : is(now.value, then.value) && now.writable === then.writable)

const revertSetting = (owner: Shared, key: Primordials.Key, value: unknown): Change => {
  const descriptor = Primordials.assigned(tryGet(owner.object, key))
  try {
    Primordials.set(owner.object, key, value)
    return { owner, key, descriptor, isUndone: is(tryGet(owner.object, key), value) }
  } catch {
    return { owner, key, descriptor, isUndone: false }
  }
}

const revertAdditions = (owner: Shared, changes: Array<Change>): void => {
  const known = Primordials.makeTable<true>()
  for (let at = 0; at < owner.keys.length; at++) known[owner.keys[at] ?? ""] = true
  const keys = ownKeys(owner.object)
  for (let at = 0; at < keys.length; at++) {
    const key = keys[at] ?? ""
    if (known[key] === true) continue
    const descriptor = describe(owner.object, key)
    changes[changes.length] = { owner, key, descriptor, isUndone: put(owner.object, key, undefined) }
  }
}

const revertObject = (owner: Shared, changes: Array<Change>): void => {
  const { object, properties, prototype } = owner
  if (getPrototypeOf(object) !== prototype || isExtensible(object) !== owner.isExtensible) {
    const isUndone = Primordials.setPrototypeOf(object, prototype) && isExtensible(object) === owner.isExtensible
    changes[changes.length] = { owner, key: undefined, descriptor: undefined, isUndone }
  }
  for (let at = 0; at < properties.length; at++) {
    const property = properties[at] as Property
    const { descriptor, key, setting } = property
    if (!isSame(getOwnPropertyDescriptor(object, key), property)) {
      changes[changes.length] = {
        owner,
        key,
        descriptor: describe(object, key),
        isUndone: put(object, key, descriptor)
      }
    }
    if (setting !== undefined && !is(tryGet(object, key), setting.value)) {
      changes[changes.length] = revertSetting(owner, key, setting.value)
    }
  }
  if (ownKeys(object).length !== owner.keys.length) revertAdditions(owner, changes)
}

/** Restores every shared object, and returns the changes that it found. Call it outside every member's scope. */
export const revert = (): ReadonlyArray<Change> => {
  const changes: Array<Change> = []
  for (let at = 0; at < all.length; at++) revertObject(all[at] as Shared, changes)
  return changes
}
