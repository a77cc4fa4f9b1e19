/** A lightweight `Headers`, so that reading and setting headers does not load the Fetch API.
 *
 * It switches to a native object for good when it is printed, when it gets an argument that `HeaderList` declines, or
 * when its request or response becomes real. */
import type { Pair } from "../../../contract/protocol/HeaderBlock.ts"
import * as FetchClasses from "./FetchClasses.ts"
import { HeaderList, keyOf } from "./HeaderList.ts"
import * as LazyPrototype from "./LazyPrototype.ts"

let isInstalled = false
/** Set once the Fetch API has loaded. */
let nativePrototype: object | undefined

/** Headers from before the Fetch API loaded have their own prototype. Members added to it are meant for all headers. */
const adoptAdditions = (native: object): void => {
  for (const key of Reflect.ownKeys(LazyHeaders.prototype)) {
    const descriptor = Object.getOwnPropertyDescriptor(LazyHeaders.prototype, key)
    if (descriptor !== undefined && !Object.hasOwn(native, key)) Reflect.defineProperty(native, key, descriptor)
  }
}

/** Creates its subclass's instances with the native prototype, which is much faster than changing theirs afterward. */
class NativeInstance {
  constructor() {
    if (nativePrototype === undefined) return
    adoptAdditions(nativePrototype)
    return Object.create(nativePrototype)
  }
}

class LazyHeaders extends NativeInstance {
  #state: HeaderList | Headers
  readonly #makeReal: (list: HeaderList) => Headers

  constructor(list: HeaderList, makeReal: (list: HeaderList) => Headers) {
    super()
    this.#state = list
    this.#makeReal = makeReal
    LazyPrototype.bind(this)
  }

  static of(this: void, value: unknown): LazyHeaders | undefined {
    return typeof value === "object" && value !== null && #state in value ? value : undefined
  }

  /** Returns undefined once the headers are real. */
  static list(this: void, self: LazyHeaders): HeaderList | undefined {
    return self.#state instanceof HeaderList ? self.#state : undefined
  }

  static real(this: void, self: LazyHeaders): Headers {
    return self.#state instanceof HeaderList ? self.#state = self.#makeReal(self.#state) : self.#state
  }
}

const makeNative = (list: HeaderList): Headers => new (FetchClasses.load().Headers)(list.toInit())

/** Creates the headers of a request or response, which shares `list` with them. `makeReal` returns the headers of the
 * owner's real object. The owner calls `realize` once that object exists. */
export const make = (list: HeaderList, makeReal: () => Headers): Headers => {
  const light: unknown = new LazyHeaders(list, makeReal)
  return light as Headers
}

/** Makes lazy headers delegate to their native object from now on. */
export const realize = (headers: Headers | undefined): void => {
  const light = LazyHeaders.of(headers)
  if (light !== undefined) LazyHeaders.real(light)
}

/** Returns lazy headers whose fields can be read directly, because they have no iterator of their own. */
const unmodified = (init: unknown): LazyHeaders | undefined => {
  const light = LazyHeaders.of(init)
  return light === undefined || Object.hasOwn(light, Symbol.iterator) ? undefined : light
}

/** Copies any kind of headers into a new list. Returns undefined if the native class has to read them. */
export const listOf = (init: unknown): HeaderList | undefined => {
  const light = LazyHeaders.of(init)
  if (light === undefined) return HeaderList.from(init)
  return unmodified(light) === undefined ? undefined : LazyHeaders.list(light)?.copy()
}

/** Node.js can only iterate lazy headers, which would lose the order and case of their names. */
const toNativeInit = (init: unknown): unknown => {
  const light = unmodified(init)
  return light === undefined ? init : LazyHeaders.list(light)?.toInit() ?? LazyHeaders.real(light)
}

/** Prepares the options of `fetch`, `Request`, `Response` or `WebSocket` for Node.js. They cannot be copied, because
 * they may be a request or response, whose members are inherited. */
export const convertOptions = <A>(options: A): A => {
  if (typeof options !== "object" || options === null) return options
  if (LazyHeaders.of(Reflect.get(options, "headers")) === undefined) return options
  return new Proxy(Object.create(options), {
    get: (_, key) => key === "headers" ? toNativeInit(Reflect.get(options, key)) : Reflect.get(options, key)
  })
}

/** Like the native iterator, it sees changes that are made during the iteration. */
class HeadersIterator<A> extends Iterator<A, undefined> {
  readonly #headers: LazyHeaders
  readonly #select: (pair: Readonly<Pair>) => A
  #index = 0
  #native: Iterator<Pair> | undefined

  constructor(headers: LazyHeaders, select: (pair: Readonly<Pair>) => A) {
    super()
    this.#headers = headers
    this.#select = select
  }

  override get [Symbol.toStringTag](): string {
    return "Headers Iterator"
  }

  next(): IteratorResult<A, undefined> {
    const list = LazyHeaders.list(this.#headers)
    const pair = list === undefined ? this.#nextNative() : list.sorted[this.#index]
    if (pair === undefined) return { value: undefined, done: true }
    this.#index++
    return { value: this.#select(pair), done: false }
  }

  #nextNative(): Pair | undefined {
    if (this.#native === undefined) {
      const native = LazyHeaders.real(this.#headers).entries()
      for (let skipped = 0; skipped < this.#index; skipped++) if (native.next().done === true) return undefined
      this.#native = native
    }
    return this.#native.next().value
  }
}

const entries = (light: LazyHeaders): HeadersIterator<Pair> =>
  new HeadersIterator(light, ([name, value]) => [name, value])

const callNative = (light: LazyHeaders, method: keyof Headers, values: ReadonlyArray<unknown>): unknown => {
  const real = LazyHeaders.real(light)
  return Reflect.apply(Reflect.get(real, method), real, values)
}

const makeLookup = (method: "delete" | "get" | "has"): LazyPrototype.Member<LazyHeaders> => (light, values) => {
  const list = LazyHeaders.list(light)
  const key = keyOf(values[0])
  return list === undefined || key === undefined ? callNative(light, method, values) : list[method](key)
}

const makeSetter = (method: "append" | "set"): LazyPrototype.Member<LazyHeaders> => (light, values) =>
  LazyHeaders.list(light)?.[method](values[0], values[1]) === true ? undefined : callNative(light, method, values)

const forEach: LazyPrototype.Member<LazyHeaders> = (light, values) => {
  const [visit, self = globalThis] = values
  if (typeof visit !== "function") return callNative(light, "forEach", values)
  for (const [name, value] of entries(light)) Reflect.apply(visit, self, [value, name, light])
  return undefined
}

const tryLazy = ([init]: ReadonlyArray<unknown>): LazyHeaders | undefined => {
  const list = listOf(init)
  return list === undefined ? undefined : new LazyHeaders(list, makeNative)
}

/** Replaces the global class. Both requests and responses need it, so further calls do nothing. */
export const install = (): void => {
  if (isInstalled) return
  isInstalled = true
  LazyPrototype.install<LazyHeaders>(LazyHeaders, "Headers", {
    of: LazyHeaders.of,
    real: LazyHeaders.real,
    getters: {},
    methods: {
      append: makeSetter("append"),
      set: makeSetter("set"),
      delete: makeLookup("delete"),
      get: makeLookup("get"),
      has: makeLookup("has"),
      getSetCookie: (light) => LazyHeaders.list(light)?.getAll("set-cookie") ?? LazyHeaders.real(light).getSetCookie(),
      keys: (light) => new HeadersIterator(light, ([name]) => name),
      values: (light) => new HeadersIterator(light, ([, value]) => value),
      entries,
      forEach,
      [Symbol.iterator]: entries
    }
  })
  FetchClasses.onLoad(({ Headers }) => {
    nativePrototype = Headers.prototype
    // An assignment to the early prototype causes this load, and takes effect after it.
    queueMicrotask(() => adoptAdditions(Headers.prototype))
  })
  FetchClasses.replace("Headers", { construct: tryLazy, convert: ([init]) => [toNativeInit(init)] })
  FetchClasses.replace("WebSocket", {
    convert: (values) => values.map((value, index) => index === 1 ? convertOptions(value) : value)
  })
}
