/** A lightweight `Request` that avoids the cost of constructing a real one.
 *
 * It implements the method, URL, headers, signal and buffered body reads. Using any other member creates a real request
 * on demand. */
import * as HeaderBlock from "../../../platform/functions/protocol/HeaderBlock.ts"
import * as AbortSignals from "./AbortSignals.ts"
import type { Call } from "./Call.ts"
import * as FetchClasses from "./FetchClasses.ts"
import * as LazyPrototype from "./LazyPrototype.ts"

/** Only requests with these HTTP methods can be lazy. All others use the native `Request` class, which validates and
 * normalizes the method. */
const commonMethods = new Set(["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"])
/** Matches URLs that need no normalization: no dot segments and no characters to escape. */
const plain = /^(?:\/(?!\.|%2e)[\w\-.~:@,+;=%]*)+(?:\?[\w\-.~:@,+;=%/?&]*)?$/i

let isInstalled = false

const decoder = new TextDecoder()

/** Caches the most recently normalized origin. */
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
  const headers = new (FetchClasses.load().Headers)()
  for (const [name, value] of HeaderBlock.toPairs(head.headers)) headers.append(name, value)
  return headers
}

const makeReal = (
  call: Call,
  headers: Headers,
  body: ReadableStream | Uint8Array<ArrayBuffer> | undefined
): Request => {
  const { method } = call.head
  const RealRequest = FetchClasses.load().Request
  const init: RequestInit = body === undefined ? { method, headers } : { method, headers, body, duplex: "half" }
  const { controller, request } = AbortSignals.withController(() => new RealRequest(call.url, init))
  if (controller === undefined) return new RealRequest(request, { signal: call.signal })
  call.follow(controller)
  return request
}

class LazyRequest {
  readonly #call: Call
  readonly #url: string
  #headers: Headers | undefined
  #real: Request | undefined
  /** Whether the body was consumed without creating a real request. */
  #isUsed = false

  constructor(call: Call) {
    this.#call = call
    this.#url = urlOf(call)
    LazyPrototype.bind(this)
  }

  static of(this: void, value: unknown): LazyRequest | undefined {
    return typeof value === "object" && value !== null && #call in value ? value : undefined
  }

  static real(this: void, self: LazyRequest): Request {
    const call = self.#call
    const headers = self.#headers
    if (self.#real === undefined) {
      const body = self.#isUsed ? new Uint8Array() : hasBody(call) ? call.body?.readable() : undefined
      self.#real = makeReal(call, headers ?? makeHeaders(call), body)
      if (self.#isUsed) void self.#real.text()
    } else if (headers !== undefined) {
      // The function may have modified its headers since they were copied.
      const copies = self.#real.headers
      const names = [...copies.keys()]
      for (const name of names) copies.delete(name)
      for (const [name, value] of headers) copies.append(name, value)
    }
    return self.#real
  }

  static headers(this: void, self: LazyRequest): Headers {
    return self.#headers ?? self.#real?.headers ?? (self.#headers = makeHeaders(self.#call))
  }

  static method(this: void, self: LazyRequest): string {
    return self.#call.head.method
  }

  static url(this: void, self: LazyRequest): string {
    return self.#url
  }

  static signal(this: void, self: LazyRequest): AbortSignal {
    return self.#call.signal
  }

  static bodyUsed(this: void, self: LazyRequest): boolean {
    return self.#isUsed || self.#real?.bodyUsed === true
  }

  /** Buffers the body, or returns undefined if a real request is needed. */
  static whole(this: void, self: LazyRequest): Promise<Uint8Array<ArrayBuffer>> | undefined {
    const { body } = self.#call
    if (self.#real !== undefined || self.#isUsed || body === undefined || !hasBody(self.#call)) return undefined
    self.#isUsed = true
    return body.readAll()
  }
}

const makeBodyReader = (
  name: "arrayBuffer" | "bytes" | "json" | "text",
  read: (bytes: Uint8Array<ArrayBuffer>) => unknown
): LazyPrototype.Member<LazyRequest> =>
(light) => LazyRequest.whole(light)?.then(read) ?? LazyRequest.real(light)[name]()

export const install = (): void => {
  isInstalled = true
  LazyPrototype.install<LazyRequest>(LazyRequest, "Request", {
    of: LazyRequest.of,
    real: LazyRequest.real,
    getters: {
      method: LazyRequest.method,
      url: LazyRequest.url,
      headers: LazyRequest.headers,
      signal: LazyRequest.signal,
      bodyUsed: LazyRequest.bodyUsed
    },
    methods: {
      text: makeBodyReader("text", (bytes) => decoder.decode(bytes)),
      json: makeBodyReader("json", (bytes) => JSON.parse(decoder.decode(bytes))),
      bytes: makeBodyReader("bytes", (bytes) => bytes),
      arrayBuffer: makeBodyReader("arrayBuffer", ({ buffer }) => buffer)
    }
  })
  FetchClasses.replace("Request", { convert: ([input, ...rest]) => [realOf(input), ...rest] })
}

/** Converts a lazy request to a real one, and returns any other value unchanged. */
export const realOf = <A>(value: A): A | Request => {
  const light = LazyRequest.of(value)
  return light === undefined ? value : LazyRequest.real(light)
}

/** Creates a call's request. It is lazy if `install` has run and the method is a common one. */
export const make = (call: Call): Request => {
  const light: unknown = isInstalled && commonMethods.has(call.head.method) ? new LazyRequest(call) : undefined
  if (light !== undefined) return light as Request
  return makeReal(call, makeHeaders(call), hasBody(call) ? call.body?.readable() : undefined)
}
