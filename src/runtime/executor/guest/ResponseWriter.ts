/** Writes a handler's response to the call's stream, with backpressure.
 *
 * Response-like values, such as plain objects or responses from node-fetch or another copy of undici, are first
 * converted to a native `Response`. */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import { young } from "../../../os/v8/Closures.ts"
import * as StackTraces from "../StackTraces.ts"
import type { Call } from "./Call.ts"
import * as FetchedResponse from "./FetchedResponse.ts"
import * as LazyResponse from "./LazyResponse.ts"

export const send = async (call: Call, returned: unknown): Promise<void> => {
  const plain = LazyResponse.take(returned)
  if (plain !== undefined) {
    return call.answer(headOf(plain), plain.text ?? "")
  }
  const response = returned instanceof Response ? returned : toResponse(returned)
  const { body, bodyUsed, status } = response
  if (bodyUsed || body?.locked === true) {
    throw new StackTraces.UsageError("the body of the returned Response has already been used")
  }
  if (status < 200) throw new StackTraces.UsageError("Response.error() cannot be sent: return a Response with a status")
  const head: Executor.ReplyHead = { status, headers: FetchedResponse.headersOf(response) }
  call.stream.head(Buffer.from(JSON.stringify(head)))
  if (body !== null) await sendBody(call, body)
}

/** Caches the last encoded head, since a function usually repeats its status and headers. */
const last: { plain: LazyResponse.Plain | undefined; text: string } = { plain: undefined, text: "" }

const headOf = (plain: LazyResponse.Plain): string => {
  const { headers, status } = plain
  if (last.plain !== undefined && isSame(last.plain, plain)) return last.text
  last.plain = { status, headers, text: undefined }
  return last.text = JSON.stringify({ status, headers })
}

const isSame = (a: LazyResponse.Plain, b: LazyResponse.Plain): boolean =>
  a.status === b.status && a.headers.length === b.headers.length
  && a.headers.every(([name, value], at) => name === b.headers[at]?.[0] && value === b.headers[at][1])

const sendBody = async (call: Call, body: ReadableStream<unknown>): Promise<void> => {
  const { stream } = call
  const reader = body.getReader()
  let resume: (() => void) | undefined
  call.onAbort((error) => {
    reader.cancel(error).catch(() => {})
    resume?.()
  })
  stream.onWritable = young(() => resume?.())
  while (!stream.finished) {
    const { done, value } = await reader.read()
    if (done) return
    if (!stream.write(bytesOf(value)) && !stream.finished) await new Promise<void>((resolve) => resume = resolve)
  }
}

const bytesOf = (chunk: unknown): Uint8Array => {
  if (chunk instanceof Uint8Array) return chunk
  if (typeof chunk === "string") return Buffer.from(chunk)
  if (ArrayBuffer.isView(chunk)) return new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.byteLength)
  throw new StackTraces.UsageError(
    `Response body chunks must be bytes or text; received ${nameOf(chunk)}`
  )
}

type Fields = Readonly<Record<string, unknown>>

const isObject = (value: unknown): value is Fields => typeof value === "object" && value !== null

export const isResponseLike = (returned: unknown): returned is Fields =>
  isObject(returned) && Number.isInteger(returned["status"]) && ("headers" in returned || "body" in returned)

const toResponse = (returned: unknown): Response => {
  if (!isResponseLike(returned)) throw new StackTraces.UsageError(describeInvalidReturn(returned))
  const { status, statusText } = returned
  if (returned["bodyUsed"] === true) {
    throw new StackTraces.UsageError("the body of the returned Response has already been used")
  }
  const init = { status: Number(status), headers: headersOf(returned["headers"]) }
  return new Response(
    hasNoBody(init.status) ? null : bodyOf(returned),
    typeof statusText === "string" ? { ...init, statusText } : init
  )
}

const hasNoBody = (status: number): boolean => status === 204 || status === 205 || status === 304

/** Accepts any `Headers` implementation, a map, a list of pairs or a plain object. */
const headersOf = (headers: unknown): Headers => {
  const all = new Headers()
  if (!isObject(headers)) return all
  // Older versions of node-fetch join cookies with commas, except in `raw()`.
  const raw = typeof headers["raw"] === "function" ? headers["raw"]() : headers
  const entries: Iterable<unknown> = isIterable(raw) ? raw : Object.entries(raw)
  for (const entry of entries) {
    const [name, value]: ReadonlyArray<unknown> = Array.isArray(entry) ? entry : []
    for (const one of Array.isArray(value) ? value : [value]) {
      if (one !== undefined && one !== null) all.append(String(name), String(one))
    }
  }
  return all
}

const isIterable = (value: object): value is Iterable<unknown> =>
  Symbol.iterator in value && typeof value[Symbol.iterator] === "function"

const isAsyncIterable = (value: object): value is AsyncIterable<unknown> =>
  Symbol.asyncIterator in value && typeof value[Symbol.asyncIterator] === "function"

const bodyOf = (response: Fields): ConstructorParameters<typeof Response>[0] => {
  const { arrayBuffer, body } = response
  if (typeof body === "string" || body === null) return body
  if (body === undefined) {
    // Some implementations have no body stream and can only be read in full.
    return typeof arrayBuffer === "function" ? from(readWhole(() => arrayBuffer.call(response))) : null
  }
  if (body instanceof ReadableStream || body instanceof Blob || body instanceof FormData) return body
  if (body instanceof URLSearchParams) return body
  if (ArrayBuffer.isView(body)) return new Uint8Array(body.buffer, body.byteOffset, body.byteLength).slice()
  if (isBuffer(body)) return new Uint8Array(body)
  if (isObject(body) && (isAsyncIterable(body) || isIterable(body))) return from(body)
  const getReader = isObject(body) ? body["getReader"] : undefined
  if (typeof getReader === "function") return from(readAll(() => getReader.call(body)))
  throw new StackTraces.UsageError(
    `the Response body must be text, bytes or a stream; received ${nameOf(body)}`
  )
}

const isBuffer = (value: unknown): value is ArrayBuffer =>
  Object.prototype.toString.call(value) === "[object ArrayBuffer]"

const from = (chunks: AsyncIterable<unknown> | Iterable<unknown>): ReadableStream => ReadableStream.from(chunks)

async function* readWhole(read: () => unknown): AsyncGenerator<unknown> {
  yield new Uint8Array(await read() as ArrayBuffer)
}

/** Reads a stream from another realm or library. */
async function* readAll(getReader: () => ReadableStreamDefaultReader<unknown>): AsyncGenerator<unknown> {
  const reader = getReader()
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) yield next.value
  } finally {
    await reader.cancel()
  }
}

const nameOf = (value: unknown): string => {
  if (!isObject(value)) return value === null ? "null" : typeof value
  const { constructor } = value
  return typeof constructor === "function" && constructor.name !== "" ? constructor.name : "object"
}

const describeInvalidReturn = (returned: unknown): string => {
  const remedy = returned === undefined
    ? "is a `return` missing?"
    : isObject(returned) && "statusCode" in returned
    ? "AWS Lambda handlers must be exported as `handler`"
    : isObject(returned)
    ? "use `return Response.json(value)`"
    : "use `return new Response(text)`"
  return `the handler returned ${nameOf(returned)} instead of a Response: ${remedy}`
}
