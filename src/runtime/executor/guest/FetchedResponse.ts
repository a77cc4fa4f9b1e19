/** Makes fetched responses safe for a function to forward.
 *
 * `fetch` decompresses the body but keeps `content-encoding` and `content-length`, which would corrupt a forwarded
 * response. This module hides both headers from iteration, so they are left out when the headers are copied. They can
 * still be read by name. */
import process from "node:process"
import * as FetchClasses from "./FetchClasses.ts"
import * as LazyHeaders from "./LazyHeaders.ts"
import * as LazyRequest from "./LazyRequest.ts"
import * as LogCapture from "./LogCapture.ts"

const [major = 0, minor = 0] = (process.versions["undici"] ?? "").split(".").map(Number)
const codings = new Set(["gzip", "x-gzip", "deflate", "br"])
if (major > 7 || (major === 7 && minor >= 11)) codings.add("zstd")

/** `fetch` only decodes a body if it supports every listed encoding. */
export const isDecoded = (headers: Headers): boolean => {
  const encoding = headers.get("content-encoding")
  return encoding !== null && encoding.toLowerCase().split(",").every((coding) => codings.has(coding.trim()))
}

const isEncodingHeader = (name: string): boolean => name === "content-encoding" || name === "content-length"

function entries(this: Headers): ArrayIterator<[string, string]> {
  return [...Headers.prototype.entries.call(this)].filter(([name]) => !isEncodingHeader(name)).values()
}

const iterationMethods = {
  entries,
  [Symbol.iterator]: entries,
  keys(this: Headers) {
    return [...this].map(([name]) => name).values()
  },
  values(this: Headers) {
    return [...this].map(([, value]) => value).values()
  },
  forEach(this: Headers, visit: (value: string, name: string, headers: Headers) => void, self?: unknown): void {
    for (const [name, value] of this) visit.call(self, value, name, this)
  }
}

/** Overrides methods with non-enumerable properties, so that they are not copied. */
const replace = (target: object, methods: object): void => {
  const described = Object.getOwnPropertyDescriptors(methods)
  for (const key of Reflect.ownKeys(described)) {
    Object.defineProperty(target, key, { ...Reflect.get(described, key), enumerable: false })
  }
}

let hasFetched = false
/** Whether each fetched body was decoded. */
const bodies = new WeakMap<ReadableStream, boolean>()
/** For each call, the `content-length` values of the responses that it fetched and that were not decoded. */
const lengths = new WeakMap<object, Set<string>>()

export const patch = (response: Response): Response => {
  const { body, headers } = response
  if (body === null) return response
  const decoded = isDecoded(headers)
  hasFetched = true
  bodies.set(body, decoded)
  if (decoded) replace(headers, iterationMethods)
  else noteLength(headers.get("content-length"))
  replace(response, {
    clone: () => {
      const copy = Response.prototype.clone.call(response)
      patch(response) // cloning replaced the original's body stream
      return patch(copy)
    }
  })
  return response
}

const noteLength = (length: string | null): void => {
  const call = LogCapture.currentCall.getStore()
  if (call === undefined || length === null) return
  const noted = lengths.get(call)
  if (noted === undefined) lengths.set(call, new Set([length]))
  else noted.add(length)
}

export const install = (): void => {
  const original = globalThis.fetch
  globalThis.fetch = function fetch(input, init) {
    FetchClasses.flush()
    return original(LazyRequest.realOf(input), LazyHeaders.convertOptions(init)).then(patch)
  }
}

/** Lists a response's headers. Encoding and length headers copied from a fetched response are omitted if they no
 * longer match the body. */
export const headersOf = ({ body, headers }: Response): Array<[string, string]> => {
  const pairs = [...headers]
  if (!hasFetched) return pairs
  const decoded = body === null ? undefined : bodies.get(body)
  if (decoded === true) return pairs.filter(([name]) => !isEncodingHeader(name))
  if (decoded === false || body === null) return pairs
  const call = LogCapture.currentCall.getStore()
  const copied = call === undefined ? undefined : lengths.get(call)
  return copied === undefined ? pairs : pairs.filter(([name, value]) => name !== "content-length" || !copied.has(value))
}
