/** Makes `fetch`, `Request` and `Response` accept what Workers and edge functions may pass, and Node.js rejects. */
import * as Adapter from "./Adapter.ts"
import * as BodyStreams from "./BodyStreams.ts"

type Values = ReadonlyArray<unknown>

/** Options for browsers, which workerd ignores. Node.js gets only the values that cannot make it fail. */
const browserOptions: Readonly<Record<string, RegExp>> = {
  credentials: /^(?:include|omit|same-origin)$/,
  keepalive: /^false$/,
  mode: /^(?:cors|same-origin)$/,
  referrer: /^(?:$|about:client$|https?:)/,
  referrerPolicy: /^$|origin|referrer|url/
}

/** A forwarded request may have these, but they describe the connection on which it arrived. */
const connectionHeaders = ["expect", "keep-alive", "transfer-encoding", "upgrade"]

/** Replaces the `Content-Length` of each request that was given a body, which often comes with the headers of another.
 * Null leaves the length to Node.js. */
const lengths = new WeakMap<object, string | null>()

const optionNames = [
  ...Object.keys(browserOptions),
  ..."body cache duplex headers integrity method redirect signal status".split(" ")
]

/** Changes some options. A spread alone would miss those that are getters, as in a `Request`. */
const override = (options: unknown, changes: object): unknown => {
  if (Object.keys(changes).length === 0) return options

  const given = optionNames.map((name) => [name, Adapter.fieldOf(options, name)]).filter(([, value]) =>
    value !== undefined
  )
  return { ...Object(options), ...Object.fromEntries(given), ...changes }
}

const toText = (value: unknown): string =>
  typeof value === "string" || typeof value === "boolean" || value instanceof URL ? String(value) : "other"

/** workerd accepts a user and a password in a URL, but does not send them. */
const withoutCredentials = (input: unknown): unknown => {
  const text = toText(input)
  const url = text.includes("@") ? URL.parse(text) : null
  return url !== null && url.username + url.password !== "" ? Object.assign(url, { username: "", password: "" }) : input
}

const lengthOf = (input: unknown, init: unknown): string | null | undefined => {
  const body = Adapter.fieldOf(init, "body")
  if (body === undefined || body === null) return lengths.get(Object(input))

  // workerd takes no Node.js stream or generator, so its length is up to the code.
  if (!(body instanceof ReadableStream)) return Symbol.asyncIterator in Object(body) ? undefined : null

  const known = BodyStreams.lengths.get(body)
  if (known !== undefined) return known
  if (init instanceof Request) return lengths.get(init)

  // workerd sends any other stream in chunks, whatever length the code states.
  return BodyStreams.isByteStream(body) ? undefined : null
}

const convertRequest = (input: unknown, init: unknown): Values => {
  const changes: Record<string, unknown> = {}
  for (const [name, accepted] of Object.entries(browserOptions)) {
    const value = Adapter.fieldOf(init, name)
    if (value !== undefined && !accepted.test(toText(value))) changes[name] = undefined
  }

  const given = Adapter.fieldOf(init, "method")
  const method = typeof given === "string" ? given.toUpperCase() : given
  if (method !== given) changes["method"] = method

  const body = Adapter.fieldOf(init, "body")
  if (body instanceof ReadableStream) {
    BodyStreams.acceptBuffers(body)
    changes["duplex"] = "half"
  }

  // Node.js would inherit the body in spite of the null, and then reject the method.
  if (input instanceof Request && input.body !== null && body === null && (method === "GET" || method === "HEAD")) {
    const { headers, redirect, signal, url } = input
    return [new Request(url, { headers, redirect, signal }), override(init, changes)]
  }
  return [withoutCredentials(input), override(init, changes)]
}

/** Converts the arguments once more, for what fails only when a request is sent. */
const convertCall = (input: unknown, init: unknown): Values => {
  const length = lengthOf(input, init)
  const [target, options] = convertRequest(input, init)
  const changes: Record<string, unknown> = {}

  const given = Adapter.fieldOf(options, "headers") ?? (target instanceof Request ? target.headers : undefined)
  if (given !== undefined || typeof length === "string") {
    const headers = new Headers(Object(given))
    for (const name of connectionHeaders) headers.delete(name)
    if (length === null) headers.delete("content-length")
    else if (length !== undefined) headers.set("content-length", length)
    changes["headers"] = headers
  }

  // Node.js resets a request's referrer if it gets any options.
  if (target instanceof Request && optionNames.every((name) => Adapter.fieldOf(init, name) === undefined)) {
    Object.assign(changes, { referrer: target.referrer, referrerPolicy: target.referrerPolicy })
  }

  // Node.js sends a stream without asking for its reader.
  const body = Adapter.fieldOf(options, "body") ?? Adapter.fieldOf(target, "body")
  if (BodyStreams.acceptsBuffers(body) && BodyStreams.isUnused(body) && !BodyStreams.isByteStream(body)) {
    Object.assign(changes, { body: BodyStreams.toByteStream(body), duplex: "half" })
  }
  return [target, override(options, changes)]
}

const isEmpty = (body: unknown): boolean =>
  body === "" || Adapter.fieldOf(body, "byteLength") === 0 || (body instanceof Blob && body.size === 0)

const convertResponse = (body: unknown, init: unknown): Values => {
  if (Adapter.isObject(body) && body instanceof ReadableStream) BodyStreams.acceptBuffers(body)

  const text = Adapter.fieldOf(init, "statusText")
  const isUnicode = typeof text === "string" && /[\u0100-\uffff]/.test(text)
  const hasNoBody = isEmpty(body) && [204, 205, 304].includes(Number(Adapter.fieldOf(init, "status")))
  return [
    hasNoBody ? null : body,
    isUnicode ? override(init, { statusText: Buffer.from(text).toString("latin1") }) : init
  ]
}

const factories: Values = ["json", "redirect", "error"]

const define = (message: object, name: string, value: unknown): void => {
  if (Object.isExtensible(message)) Object.defineProperty(message, name, { value, configurable: true, writable: true })
}

/** Lets the code read back the browsers' options that Node.js did not get. The last source that has one wins. */
const copyOptions = <A extends object>(message: A, ...sources: Values): A => {
  if (!("method" in message)) return message
  for (const [name, ignored] of Object.entries({ mode: "no-cors", keepalive: true })) {
    const given = sources.map((source) => Adapter.fieldOf(source, name)).findLast((value) => value !== undefined)
    if (given === ignored) define(message, name, given)
  }
  return message
}

/** Makes a proxy the `constructor` of a message and its clones. The prototype cannot, because a group shares it. */
const adopt = <A extends object>(message: A, Class: object): A => {
  define(message, "constructor", Class)
  define(message, "clone", clone)
  return message
}

/** Clones a message together with what is known of its body and its options. */
export const copy = <A extends Request | Response>(message: A): A => {
  const acceptedBuffers = BodyStreams.acceptsBuffers(message.body)
  const result: A = Object.getPrototypeOf(message).clone.call(message)
  // Both messages now have a new stream.
  for (const { body } of acceptedBuffers ? [message, result] : []) if (body !== null) BodyStreams.acceptBuffers(body)

  const length = lengths.get(message)
  if (length !== undefined) lengths.set(result, length)
  return copyOptions(result, message)
}

function clone(this: Request | Response): unknown {
  return adopt(copy(this), this.constructor)
}

/** `isWrapped` says that `WorkerHttp` adds the outermost proxies. */
export const install = (isWrapped = false): void => {
  const { fetch, Request, Response } = globalThis
  const own = <A extends object>(message: A, Class: object): A => isWrapped ? message : adopt(message, Class)

  const LenientRequest: typeof Request = new Proxy(Request, {
    construct: (target, [input, init], self) => {
      const length = lengthOf(input, init)
      const request: Request = copyOptions(Reflect.construct(target, convertRequest(input, init), self), input, init)
      if (length !== undefined) lengths.set(request, length)
      return self === LenientRequest ? own(request, self) : request
    }
  })

  const wrapped = new WeakMap<object, unknown>()
  const LenientResponse: typeof Response = new Proxy(Response, {
    construct: (target, [body, init], self) => {
      const values = convertResponse(body, init)
      // Shoal's faster responses are not used for subclasses.
      return self === LenientResponse
        ? own(Reflect.construct(target, values), self)
        : Reflect.construct(target, values, self)
    },
    get: (target, name) => {
      const value: unknown = Reflect.get(target, name)
      if (isWrapped || !factories.includes(name) || !Adapter.isFunction(value)) return value

      const apply = (create: Adapter.Method, _: unknown, values: Values): object =>
        own(Object(Reflect.apply(create, target, values)), LenientResponse)
      if (!wrapped.has(value)) wrapped.set(value, new Proxy(value, { apply }))
      return wrapped.get(value)
    },
    set: (target, name, value) => {
      // The code's own replacement stays as it is.
      if (Adapter.isFunction(value)) wrapped.set(value, value)
      return Reflect.set(target, name, value)
    }
  })

  globalThis.Request = LenientRequest
  globalThis.Response = LenientResponse
  globalThis.fetch = async (input, init) =>
    own(await Reflect.apply(fetch, globalThis, convertCall(input, init)), LenientResponse)
}
