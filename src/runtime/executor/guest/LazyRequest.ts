/** A lightweight `Request` that avoids the cost of constructing a real one.
 *
 * It implements the method, URL, headers, signal and buffered body reads. Using any other member creates a real request
 * on demand. */
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as AbortSignals from "./AbortSignals.ts"
import type { Call } from "./Call.ts"
import * as FetchClasses from "./FetchClasses.ts"
import { HeaderList } from "./HeaderList.ts"
import * as LazyHeaders from "./LazyHeaders.ts"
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

const makeReal = (
  call: Call,
  headers: Array<HeaderBlock.Pair>,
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
  #list: HeaderList | undefined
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
    if (self.#real !== undefined) return self.#real
    const call = self.#call
    const body = self.#isUsed ? new Uint8Array() : hasBody(call) ? call.body?.readable() : undefined
    self.#real = makeReal(call, self.#list?.toInit() ?? HeaderBlock.toPairs(call.head.headers), body)
    if (self.#isUsed) void self.#real.text()
    LazyHeaders.realize(self.#headers)
    return self.#real
  }

  static headers(this: void, self: LazyRequest): Headers {
    if (self.#headers !== undefined) return self.#headers
    const makeNative = (): Headers => LazyRequest.real(self).headers
    if (self.#real === undefined) self.#list = HeaderList.from(HeaderBlock.toPairs(self.#call.head.headers))
    return self.#headers = self.#list === undefined ? makeNative() : LazyHeaders.make(self.#list, makeNative)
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

const makeBodyReader =
  (
    name: "arrayBuffer" | "bytes" | "json" | "text",
    read: (bytes: Uint8Array<ArrayBuffer>) => unknown
  ): LazyPrototype.Member<LazyRequest> =>
  (light) => LazyRequest.whole(light)?.then(read) ?? LazyRequest.real(light)[name]()

export const install = (): void => {
  isInstalled = true
  LazyHeaders.install()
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
  FetchClasses.replace("Request", {
    convert: (values) => values.length === 0 ? values : [realOf(values[0]), LazyHeaders.convertOptions(values[1])]
  })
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
  return makeReal(call, HeaderBlock.toPairs(call.head.headers), hasBody(call) ? call.body?.readable() : undefined)
}
