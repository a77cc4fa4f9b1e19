/** The request of a call, which becomes a `Request` of Node only when it is looked at closely.
 *
 * To make a `Request` takes a good part of a short call, and most functions look at its method, address, headers and body.
 * These are answered here, by the rules of the Fetch standard. Everything else, such as a clone, a copy or a stream, comes
 * from a real request behind it, which is made then. `instanceof`, `fetch` and `new Request(request)` see no difference.
 * Boundary: data of the call is `Call`'s; the signal follows the call as that of a real request does (`Signals`). */
import * as AbortSignals from "./AbortSignals.ts"
import type { Call } from "./Call.ts"
import * as LazyPrototype from "./LazyPrototype.ts"

/** Methods that stay as they are; others are a matter for the real class. */
const usual = new Set(["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"])
/** Path and query that a URL leaves as they are: without dot segments, and without what has to be encoded. */
const plain = /^(?:\/(?!\.|%2e)[\w\-.~:@,+;=%]*)+(?:\?[\w\-.~:@,+;=%/?&]*)?$/i

const RealRequest = globalThis.Request
const RealHeaders = globalThis.Headers
const decoder = new TextDecoder()

/** The origin that came last, and what a URL makes of it. */
const last = { given: "", origin: "" }

const originOf = (given: string): string => {
  if (last.given !== given) {
    last.origin = new URL(given).origin
    last.given = given
  }
  return last.origin
}

const urlOf = ({ head, origin, url }: Call): string =>
  plain.test(head.url) ? originOf(origin) + head.url : new URL(url).href

const hasBody = ({ body, head: { method } }: Call): boolean =>
  body !== undefined && method !== "GET" && method !== "HEAD"

const makeHeaders = ({ head }: Call): Headers => {
  const headers = new RealHeaders()
  for (const [name, value] of head.headers) headers.append(name, value)
  return headers
}

/** A request of Node for a call; `headers` are copied. */
const makeReal = (
  call: Call,
  headers: Headers,
  body: ReadableStream | Uint8Array<ArrayBuffer> | undefined
): Request => {
  const { method } = call.head
  const init: RequestInit = body === undefined ? { method, headers } : { method, headers, body, duplex: "half" }
  const { controller, request } = AbortSignals.withController(() => new RealRequest(call.url, init))
  if (controller === undefined) return new RealRequest(request, { signal: call.signal })
  call.follow(controller)
  return request
}

class Light {
  readonly #call: Call
  readonly #url: string
  #headers: Headers | undefined
  #real: Request | undefined
  /** The body was read without a real request. */
  #isUsed = false

  constructor(call: Call) {
    this.#call = call
    this.#url = urlOf(call)
    LazyPrototype.bind(this)
  }

  static of(this: void, value: unknown): Light | undefined {
    return typeof value === "object" && value !== null && #call in value ? value : undefined
  }

  static real(this: void, self: Light): Request {
    const call = self.#call
    const headers = self.#headers
    if (self.#real === undefined) {
      const body = self.#isUsed ? new Uint8Array() : hasBody(call) ? call.body?.readable() : undefined
      self.#real = makeReal(call, headers ?? makeHeaders(call), body)
      if (self.#isUsed) void self.#real.text()
    } else if (headers !== undefined) {
      // The function may have changed those that it has.
      const copies = self.#real.headers
      const names = [...copies.keys()]
      for (const name of names) copies.delete(name)
      for (const [name, value] of headers) copies.append(name, value)
    }
    return self.#real
  }

  static headers(this: void, self: Light): Headers {
    return self.#headers ?? self.#real?.headers ?? (self.#headers = makeHeaders(self.#call))
  }

  static method(this: void, self: Light): string {
    return self.#call.head.method
  }

  static url(this: void, self: Light): string {
    return self.#url
  }

  static signal(this: void, self: Light): AbortSignal {
    return self.#call.signal
  }

  static bodyUsed(this: void, self: Light): boolean {
    return self.#isUsed || self.#real?.bodyUsed === true
  }

  /** The whole body; undefined when only a real request can answer. */
  static whole(this: void, self: Light): Promise<Uint8Array<ArrayBuffer>> | undefined {
    const { body } = self.#call
    if (self.#real !== undefined || self.#isUsed || body === undefined || !hasBody(self.#call)) return undefined
    self.#isUsed = true
    return body.whole()
  }
}

const reading = (
  name: "arrayBuffer" | "bytes" | "json" | "text",
  read: (bytes: Uint8Array<ArrayBuffer>) => unknown
): LazyPrototype.Member<Light> =>
(light) => Light.whole(light)?.then(read) ?? Light.real(light)[name]()

export const install = (): void => {
  LazyPrototype.disguise(Light, RealRequest.prototype)
  LazyPrototype.overlay<Light>(RealRequest.prototype, {
    of: Light.of,
    real: Light.real,
    own: {
      method: Light.method,
      url: Light.url,
      headers: Light.headers,
      signal: Light.signal,
      bodyUsed: Light.bodyUsed,
      text: reading("text", (bytes) => decoder.decode(bytes)),
      json: reading("json", (bytes) => JSON.parse(decoder.decode(bytes))),
      bytes: reading("bytes", (bytes) => bytes),
      arrayBuffer: reading("arrayBuffer", ({ buffer }) => buffer)
    }
  })
  const construct = (Real: typeof Request, [input, ...rest]: ReadonlyArray<unknown>, Target: Function): object =>
    Reflect.construct(Real, [realOf(input), ...rest], Target === Standing ? Real : Target)
  const Standing = new Proxy(RealRequest, { construct })
  Object.defineProperty(RealRequest.prototype, "constructor", { value: Standing, configurable: true, writable: true })
  globalThis.Request = Standing
}

/** What the functions of Node can use in place of a light request; any other value is returned as it is. */
export const realOf = <A>(value: A): A | Request => {
  const light = Light.of(value)
  return light === undefined ? value : Light.real(light)
}

/** The request of a call: a light one after `install`, where the method allows it. */
export const make = (call: Call): Request => {
  const light: unknown = usual.has(call.head.method) ? new Light(call) : undefined
  if (light instanceof RealRequest) return light
  return makeReal(call, makeHeaders(call), hasBody(call) ? call.body?.readable() : undefined)
}
