/** What a function may pass on of an answer it fetched.
 *
 * `fetch` decodes a compressed body and leaves `content-encoding` and `content-length` as they came (Fetch standard,
 * HTTP-network fetch): sent on with the decoded body they make an answer unreadable. So the headers of such an answer
 * still tell both by name, but do not list them. A `Response`, `Headers` or object made from the list then describes the
 * body that the function has in hand.
 * Boundary: headers and bytes that a function makes itself pass untouched. */
import process from "node:process"
import * as LazyRequest from "./LazyRequest.ts"
import * as LogCapture from "./LogCapture.ts"

const [major = 0, minor = 0] = (process.versions["undici"] ?? "").split(".").map(Number)
const codings = new Set(["gzip", "x-gzip", "deflate", "br"])
if (major > 7 || (major === 7 && minor >= 11)) codings.add("zstd")

/** `fetch` decodes a body when it knows every coding, and leaves it alone otherwise. */
const isDecoded = (headers: Headers): boolean => {
  const encoding = headers.get("content-encoding")
  return encoding !== null && encoding.toLowerCase().split(",").every((coding) => codings.has(coding.trim()))
}

/** Tells of the bytes that were sent, not of what they decode to. */
const ofEncoded = (name: string): boolean => name === "content-encoding" || name === "content-length"

function entries(this: Headers): ArrayIterator<[string, string]> {
  return [...Headers.prototype.entries.call(this)].filter(([name]) => !ofEncoded(name)).values()
}

/** The ways to list `Headers`. */
const listing = {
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

/** Replaces methods of one object, out of sight of whatever copies its properties. */
const replace = (target: object, methods: object): void => {
  const described = Object.getOwnPropertyDescriptors(methods)
  for (const key of Reflect.ownKeys(described)) {
    Object.defineProperty(target, key, { ...Reflect.get(described, key), enumerable: false })
  }
}

/** This thread has fetched something. */
let fetches = false
/** Fetched bodies, and whether they were decoded. */
const bodies = new WeakMap<ReadableStream, boolean>()
/** The lengths of the others, by the call that fetched them. */
const lengths = new WeakMap<object, Set<string>>()

const fit = (response: Response): Response => {
  const { body, headers } = response
  if (body === null) return response
  const decoded = isDecoded(headers)
  fetches = true
  bodies.set(body, decoded)
  if (decoded) replace(headers, listing)
  else noteLength(headers.get("content-length"))
  replace(response, {
    clone: () => {
      const copy = Response.prototype.clone.call(response)
      fit(response) // it has a new body now
      return fit(copy)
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

/** From now on, in this thread. */
export const install = (): void => {
  const original = globalThis.fetch
  globalThis.fetch = function fetch(input, init) {
    return original(LazyRequest.realOf(input), init).then(fit)
  }
}

/** The headers of a function's answer, without those that were copied from a fetched one and do not fit this body. */
export const headersOf = ({ body, headers }: Response): Array<[string, string]> => {
  const pairs = [...headers]
  if (!fetches) return pairs
  const decoded = body === null ? undefined : bodies.get(body)
  if (decoded === true) return pairs.filter(([name]) => !ofEncoded(name))
  if (decoded === false || body === null) return pairs
  const call = LogCapture.currentCall.getStore()
  const copied = call === undefined ? undefined : lengths.get(call)
  return copied === undefined ? pairs : pairs.filter(([name, value]) => name !== "content-length" || !copied.has(value))
}
