/** A lightweight `Response` for text bodies with plain headers.
 *
 * Constructing and streaming a native `Response` would take up most of a short call's time. The native response is
 * therefore created only if the function uses something other than the status, the headers and the body's stream. */
import * as FetchClasses from "./FetchClasses.ts"
import { type HeaderList, isPlainObject } from "./HeaderList.ts"
import * as LazyHeaders from "./LazyHeaders.ts"
import * as LazyPrototype from "./LazyPrototype.ts"
import { TextBody } from "./TextBody.ts"

/** Header names are lowercase and sorted, as `Headers` would list them. */
export interface Plain {
  readonly status: number
  readonly headers: ReadonlyArray<readonly [name: string, value: string]>
  readonly text: string | undefined
}

interface Head {
  readonly status: number
  readonly list: HeaderList
}

const textType = "text/plain;charset=UTF-8"

const allowsBody = (status: number): boolean => status !== 204 && status !== 205 && status !== 304

class LazyResponse {
  readonly #status: number
  readonly #list: HeaderList
  readonly #body: TextBody | undefined
  #headers: Headers | undefined
  #real: Response | undefined

  constructor({ list, status }: Head, body: TextBody | undefined) {
    this.#status = status
    this.#list = list
    this.#body = body
    LazyPrototype.bind(this)
  }

  static of(this: void, value: unknown): LazyResponse | undefined {
    return typeof value === "object" && value !== null && #status in value ? value : undefined
  }

  static real(this: void, self: LazyResponse): Response {
    if (self.#real !== undefined) return self.#real
    const init = { status: self.#status, headers: self.#list.toInit() }
    self.#real = self.#body?.toResponse(init) ?? new (FetchClasses.load().Response)(null, init)
    LazyHeaders.realize(self.#headers)
    return self.#real
  }

  static status(this: void, self: LazyResponse): number {
    return self.#status
  }

  static headers(this: void, self: LazyResponse): Headers {
    return self.#headers ??= self.#real?.headers ?? LazyHeaders.make(self.#list, () => LazyResponse.real(self).headers)
  }

  static body(this: void, self: LazyResponse): ReadableStream | null {
    return self.#real?.body ?? self.#body?.stream ?? null
  }

  static bodyUsed(this: void, self: LazyResponse): boolean {
    return self.#real?.bodyUsed ?? self.#body?.isUsed ?? false
  }

  /** Consumes the response and returns its contents. Returns undefined if its body is in use, or if it was converted to
   * a real response. */
  static take(this: void, self: LazyResponse): Plain | undefined {
    // `FetchedResponse` must check the value of this header.
    if (self.#real !== undefined || self.#list.has("content-length")) return undefined
    if (self.#headers !== undefined && isAltered(self)) return undefined
    const text = self.#body?.take()
    if (self.#body !== undefined && text === undefined) return undefined
    return { status: self.#status, headers: self.#list.sorted, text }
  }
}

/** Whether a function has overridden the members that `take` bypasses. */
const isAltered = (self: LazyResponse): boolean =>
  Object.getPrototypeOf(self) !== LazyResponse.prototype || Object.hasOwn(self, "status") ||
  Object.hasOwn(self, "headers") || Object.hasOwn(self, "body")

/** Extracts the status and headers. Returns undefined if the options need validation by the native `Response` class. */
const headOf = (init: unknown, hasBody: boolean, defaultType?: string): Head | undefined => {
  if (init !== undefined && !isPlainObject(init) && LazyResponse.of(init) === undefined) return undefined
  const { headers, status = 200, statusText = "" }: { readonly [Key in keyof ResponseInit]: unknown } = init ?? {}
  if (statusText !== "" || typeof status !== "number" || !Number.isInteger(status)) return undefined
  if (status < 200 || status > 599 || (hasBody && !allowsBody(status))) return undefined
  const list = LazyHeaders.listOf(headers)
  if (list === undefined) return undefined
  if (defaultType !== undefined) list.setDefault("content-type", defaultType)
  return { status, list }
}

const tryLazy = ([given, init]: ReadonlyArray<unknown>): LazyResponse | undefined => {
  const isText = typeof given === "string"
  const hasBody = given !== null && given !== undefined
  const body = isText ? new TextBody(given) : hasBody ? TextBody.ofUnread(given) : undefined
  if (hasBody && body === undefined) return undefined
  const head = headOf(init, hasBody, isText ? textType : undefined)
  return head === undefined ? undefined : new LazyResponse(head, body)
}

let nativeJson: typeof Response.json

/** Replaces `Response.json`, and returns a lazy response where possible. */
function json(data: unknown, init?: ResponseInit): unknown {
  const head = headOf(init, true, "application/json")
  // Despite its type, `JSON.stringify` can return undefined.
  const text: string | undefined = head === undefined ? undefined : JSON.stringify(data)
  if (head !== undefined && text !== undefined) return new LazyResponse(head, new TextBody(text))
  FetchClasses.load()
  return nativeJson(data, LazyHeaders.convertOptions(init))
}

export const install = (): void => {
  LazyHeaders.install()
  LazyPrototype.install<LazyResponse>(LazyResponse, "Response", {
    of: LazyResponse.of,
    real: LazyResponse.real,
    getters: {
      status: LazyResponse.status,
      statusText: () => "",
      ok: (light) => LazyResponse.status(light) < 300,
      headers: LazyResponse.headers,
      body: LazyResponse.body,
      bodyUsed: LazyResponse.bodyUsed
    },
    methods: {}
  })
  FetchClasses.onLoad(({ Response }) => nativeJson = Reflect.get(Response, "json"))
  Object.defineProperty(json, "length", { value: 1, configurable: true })
  FetchClasses.replace("Response", {
    construct: tryLazy,
    convert: ([body, init]) => [body, LazyHeaders.convertOptions(init)],
    statics: { json }
  })
}

/** Returns the contents of a response that is still lazy, or undefined for any other value. */
export const take = (returned: unknown): Plain | undefined => {
  const light = LazyResponse.of(returned)
  return light === undefined ? undefined : LazyResponse.take(light)
}
