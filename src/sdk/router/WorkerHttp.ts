/** Gives the Fetch classes three behaviors of Cloudflare's: header values are UTF-8, a request keeps its `cf`, and a
 * response's body is compressed as its `Content-Encoding` says. */
import * as Adapter from "./Adapter.ts"
import * as LenientFetch from "./LenientFetch.ts"

const { isUtf8 } = process.getBuiltinModule("node:buffer")

/** The responses that were created with `encodeBody: "manual"`. */
const encoded = new WeakSet<object>()

/** Whether each character is one byte of UTF-8, which is how Node.js holds a header. */
const isBytes = (text: string): boolean => !/[\u0100-\uffff]/.test(text) && isUtf8(Buffer.from(text, "latin1"))

const toBytes = (value: unknown): unknown =>
  typeof value !== "string" || /^[ -~]*$/.test(value) || isBytes(value) ? value : Buffer.from(value).toString("latin1")

const toText = (value: unknown): unknown =>
  typeof value === "string" && /[^ -~]/.test(value) && isBytes(value) ? Buffer.from(value, "latin1").toString() : value

const convertHeaders = (headers: unknown): unknown =>
  !Adapter.isObject(headers) || headers instanceof Headers ? headers : Array.from(
    Symbol.iterator in headers ? headers as Iterable<ReadonlyArray<unknown>> : Object.entries(headers),
    (pair) => Array.from(pair, toBytes)
  )

/** Converts the arguments of `fetch`, `Request` or `Response`. */
const convert = ([first, init]: ReadonlyArray<unknown>): ReadonlyArray<unknown> => {
  const given = Adapter.fieldOf(init, "headers")
  const headers = convertHeaders(given)
  return [first, headers === given ? init : Object.assign({}, init, { headers })]
}

const write = (method: "append" | "set") =>
  function(this: Headers, ...values: ReadonlyArray<unknown>): void {
    Reflect.apply(Object.getPrototypeOf(this)[method], this, values.map(toBytes))
  }

function get(this: Headers, name: string): unknown {
  return toText(Object.getPrototypeOf(this).get.call(this, name))
}

/** Overrides the methods of one object. Changing the prototype would move the function out of its group. */
const withUtf8 = (headers: Headers): Headers => {
  for (const [name, value] of Object.entries({ get, set: write("set"), append: write("append") })) {
    Object.defineProperty(headers, name, { value, configurable: true, writable: true })
  }
  return headers
}

function clone(this: Request | Response): unknown {
  return withCf(adapt(LenientFetch.copy(this), this.constructor), this)
}

/** A request keeps the `cf` of its options, or of the request that it copies. */
const withCf = (message: object, ...sources: ReadonlyArray<unknown>): object => {
  const cf = sources.map((source) => Adapter.fieldOf(source, "cf")).findLast(Adapter.isObject)
  return cf === undefined
    ? message
    : Object.defineProperty(message, "cf", { value: cf, configurable: true, writable: true })
}

const adapt = <A extends Request | Response>(message: A, Class?: object): A => {
  withUtf8(message.headers)
  if (Class !== undefined) {
    Object.defineProperty(message, "constructor", { value: Class, configurable: true, writable: true })
  }
  return Object.defineProperty(message, "clone", { value: clone, configurable: true, writable: true })
}

export const install = (): void => {
  const { fetch, Headers, Request, Response } = globalThis
  const create = (response: Response, init: unknown, Class: object): Response => {
    if (Adapter.isObject(init) && (encoded.has(init) || Adapter.fieldOf(init, "encodeBody") === "manual")) {
      encoded.add(response)
    }
    return adapt(response, Class)
  }
  const toJson = Response.json.bind(Response)
  const json: Adapter.Method = (...values) =>
    create(Reflect.apply(toJson, Response, convert(values)), values[1], WorkerResponse)
  globalThis.fetch = async (...values) => adapt(await Reflect.apply(fetch, globalThis, convert(values)))
  globalThis.Headers = new Proxy(Headers, {
    construct: (target, [init], self) => withUtf8(Reflect.construct(target, [convertHeaders(init)], self))
  })
  globalThis.Request = new Proxy(Request, {
    construct: (target, values, self) =>
      withCf(adapt(Reflect.construct(target, convert(values), self), self), ...values)
  })
  const WorkerResponse: typeof Response = globalThis.Response = new Proxy(Response, {
    construct: (target, values, self) => create(Reflect.construct(target, convert(values), self), values[1], self),
    get: (target, name) => name === "json" ? json : Reflect.get(target, name)
  })
}

const compress = (body: ReadableStream, encoding: "gzip" | "br"): ReadableStream => {
  const { constants, createBrotliCompress, createGzip } = process.getBuiltinModule("node:zlib")
  // Each chunk is flushed, because the body may be an event stream.
  const compressor = encoding === "gzip" ? createGzip({ flush: constants.Z_SYNC_FLUSH }) : createBrotliCompress({
    flush: constants.BROTLI_OPERATION_FLUSH,
    params: { [constants.BROTLI_PARAM_QUALITY]: 5 }
  })
  return body.pipeThrough(process.getBuiltinModule("node:stream").Duplex.toWeb(compressor))
}

/** Compresses a response's body, or removes its encoding if the client does not accept that. */
export const encode = (response: unknown, request: Request): unknown => {
  if (!(response instanceof Response) || encoded.has(response)) return response
  const encoding = response.headers.get("content-encoding")
  if ((encoding !== "gzip" && encoding !== "br") || response.body === null) return response
  // The encoding of a fetched response is hidden from the client, because `fetch` has decoded it.
  if (response.url !== "") return Adapter.editable(response)
  const isAccepted = request.headers.get("accept-encoding")?.includes(encoding) === true
  const result = new Response(isAccepted ? compress(response.body, encoding) : response.body, response)
  result.headers.delete("content-length")
  result.headers.append("vary", "accept-encoding")
  if (!isAccepted) result.headers.delete("content-encoding")
  return result
}
