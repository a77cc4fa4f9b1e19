/** A lightweight `Response` for text bodies with plain headers.
 *
 * Constructing and streaming a native `Response` would take up most of a short call's time. The native response is
 * therefore created only if the function reads something other than the status. */
import * as FetchClasses from "./FetchClasses.ts"
import * as LazyPrototype from "./LazyPrototype.ts"

/** Header names are lowercase and sorted, as `Headers` would list them. */
export interface Plain {
  readonly status: number
  readonly headers: ReadonlyArray<readonly [name: string, value: string]>
  readonly text: string | undefined
}

const token = /^[!#$%&'*+\-.^_`|~\dA-Za-z]+$/
/** Matches Latin-1 text with no line breaks or surrounding whitespace. */
const fieldValue = /^(?:[!-~\x80-\xff](?:[\t -~\x80-\xff]*[!-~\x80-\xff])?)?$/
const textType = "text/plain;charset=UTF-8"
/** A response with this header is never lazy, because `FetchedResponse` must check the header's value. */
const lengthName = "content-length"

const isPlainObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype
  && Object.getOwnPropertySymbols(value).length === 0

/** Normalizes simple headers. Returns undefined if they need validation by the native `Response` class. */
const headersOf = (given: unknown, type: string | undefined): Array<[string, string]> | undefined => {
  const pairs: Array<[string, string]> = []
  let typed = type === undefined
  if (given !== undefined) {
    if (!isPlainObject(given)) return undefined
    for (const name of Object.keys(given)) {
      const value = given[name]
      const lower = name.toLowerCase()
      if (typeof value !== "string" || lower === lengthName || !token.test(name) || !fieldValue.test(value)) {
        return undefined
      }
      for (const [other] of pairs) if (other === lower) return undefined
      typed ||= lower === "content-type"
      pairs.push([lower, value])
    }
  }
  if (!typed && type !== undefined) pairs.push(["content-type", type])
  return pairs.length < 2 ? pairs : pairs.sort(([a], [b]) => a < b ? -1 : 1)
}

const hasBody = (status: number): boolean => status !== 204 && status !== 205 && status !== 304

class LazyResponse {
  readonly #plain: Plain
  #real: Response | undefined
  #isSent = false

  constructor(plain: Plain) {
    this.#plain = plain
    LazyPrototype.bind(this)
  }

  static of(this: void, value: unknown): LazyResponse | undefined {
    return typeof value === "object" && value !== null && #plain in value ? value : undefined
  }

  static real(this: void, self: LazyResponse): Response {
    if (self.#real !== undefined) return self.#real
    const { headers, status, text } = self.#plain
    const RealResponse = FetchClasses.load().Response
    self.#real = new RealResponse(text ?? null, { status, headers: headers.map(([name, value]) => [name, value]) })
    if (self.#isSent) void self.#real.text() // marks the body as used
    return self.#real
  }

  static status(this: void, self: LazyResponse): number {
    return self.#plain.status
  }

  /** Consumes the response and returns its contents. Returns undefined if it was already sent or converted to a real
   * response. */
  static take(this: void, self: LazyResponse): Plain | undefined {
    if (self.#real !== undefined || self.#isSent) return undefined
    self.#isSent = self.#plain.text !== undefined
    return self.#plain
  }
}

/** Extracts the status and headers. Returns undefined if the options need validation by the native `Response` class. */
const settingsOf = (init: unknown, type: string | undefined): Omit<Plain, "text"> | undefined => {
  if (init !== undefined && !isPlainObject(init)) return undefined
  const { headers, status = 200, statusText } = init ?? {}
  if (statusText !== undefined || typeof status !== "number" || !Number.isInteger(status)) return undefined
  if (status < 200 || status > 599 || (type !== undefined && !hasBody(status))) return undefined
  const pairs = headersOf(headers, type)
  return pairs === undefined ? undefined : { status, headers: pairs }
}

const tryLazy = ([body, init]: ReadonlyArray<unknown>): LazyResponse | undefined => {
  if (typeof body !== "string" && body !== null && body !== undefined) return undefined
  const text = body ?? undefined
  const settings = settingsOf(init, text === undefined ? undefined : textType)
  return settings === undefined ? undefined : new LazyResponse({ ...settings, text })
}

let nativeJson: typeof Response.json

/** Replaces `Response.json`, and returns a lazy response where possible. */
function json(data: unknown, init?: ResponseInit): unknown {
  const settings = settingsOf(init, "application/json")
  // Despite its type, `JSON.stringify` can return undefined.
  const text: string | undefined = settings === undefined ? undefined : JSON.stringify(data)
  if (settings !== undefined && text !== undefined) return new LazyResponse({ ...settings, text })
  FetchClasses.load()
  return nativeJson(data, init)
}

export const install = (): void => {
  LazyPrototype.install<LazyResponse>(LazyResponse, "Response", {
    of: LazyResponse.of,
    real: LazyResponse.real,
    getters: { status: LazyResponse.status, ok: (light) => LazyResponse.status(light) < 300 },
    methods: {}
  })
  FetchClasses.onLoad(({ Response }) => nativeJson = Reflect.get(Response, "json"))
  Object.defineProperty(json, "length", { value: 1, configurable: true })
  FetchClasses.replace("Response", { construct: tryLazy, statics: { json } })
}

/** Returns the contents of a response that is still lazy, or undefined for any other value. */
export const take = (returned: unknown): Plain | undefined => {
  const light = LazyResponse.of(returned)
  return light === undefined ? undefined : LazyResponse.take(light)
}
