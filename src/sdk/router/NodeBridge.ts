/** Passes a `Request` to a `node:http` listener over an in-memory connection, so that the listener gets Node's own
 * request and response objects. Both bodies stream. */
import type * as Http from "node:http"
import type { Duplex } from "node:stream"
import type * as Adapter from "./Adapter.ts"

export type Listener = (request: Http.IncomingMessage, response: Http.ServerResponse) => unknown

export interface Message {
  readonly method: string
  /** The path and the query. */
  readonly url: string
  readonly body: Uint8Array | ReadableStream | null
}

/** Large enough for any request that the gateway accepts. */
const maxHeaderSize = 256 * 1024
const hopByHop = /^(?:connection|keep-alive|transfer-encoding|upgrade|expect)$/i

const listeners = new WeakMap<object, Listener>()
let server: Http.Server | undefined

const connect = ({ context, url }: Adapter.Call, listener: Listener): Duplex => {
  const [near, far] = process.getBuiltinModule("node:stream").duplexPair()
  const ignore = (): Duplex => far
  Object.assign(far, {
    encrypted: url.protocol === "https:",
    remoteAddress: context.client,
    address: () => ({}),
    setKeepAlive: ignore,
    setNoDelay: ignore,
    setTimeout: ignore
  })
  near.on("close", () => far.destroy())
  // What the listener has written must still be read.
  far.on("close", () => near.push(null))
  listeners.set(far, listener)
  server ??= process.getBuiltinModule("node:http").createServer(
    { maxHeaderSize, requireHostHeader: false },
    (request, response) => void listeners.get(request.socket)?.(request, response)
  )
  server.emit("connection", far)
  return near
}

const toResponse = (reply: Http.IncomingMessage): Response => {
  const { rawHeaders, statusCode: status = 200 } = reply
  const headers = new Headers()
  for (let at = 0; at < rawHeaders.length; at += 2) {
    if (!hopByHop.test(rawHeaders[at] ?? "")) headers.append(rawHeaders[at] ?? "", rawHeaders[at + 1] ?? "")
  }
  const isEmpty = status === 204 || status === 205 || status === 304
  if (isEmpty) reply.resume()
  return new Response(isEmpty ? null : ReadableStream.from(reply), { status, headers })
}

/** Resolves when the response starts. Rejects if the listener fails before that. */
export const send = (call: Adapter.Call, { body, method, url }: Message, listener: Listener): Promise<Response> => {
  const { promise, reject, resolve } = Promise.withResolvers<Response>()
  const guarded: Listener = async (request, response) => {
    response.on("error", console.error)
    try {
      const returned = await listener(request, response)
      if (!(returned instanceof Response) || response.headersSent) return
      resolve(returned)
      outgoing.destroy()
    } catch (error) {
      if (response.headersSent) console.error(error)
      else reject(error)
      if (!response.writableEnded) outgoing.destroy()
    }
  }
  const headers = Object.fromEntries([...call.request.headers].filter(([name]) => !hopByHop.test(name)))
  if (body instanceof Uint8Array && body.length > 0) headers["content-length"] = String(body.length)
  else if (!(body instanceof ReadableStream) && headers["content-length"] !== "0") delete headers["content-length"]
  if (body instanceof ReadableStream && !("content-length" in headers)) headers["transfer-encoding"] = "chunked"
  const outgoing = process.getBuiltinModule("node:http").request({
    method,
    path: url,
    headers: { ...headers, host: call.url.host },
    maxHeaderSize,
    createConnection: () => connect(call, guarded)
  })
  outgoing.on("error", reject).on("response", (reply) => resolve(Promise.resolve(reply).then(toResponse)))
  call.request.signal.addEventListener("abort", () => outgoing.destroy(), { once: true })
  if (body instanceof ReadableStream) {
    // A listener may respond without reading the body.
    process.getBuiltinModule("node:stream").Readable.from(body).on("error", () => outgoing.destroy()).pipe(outgoing)
  } else if (body === null || body.length === 0) outgoing.end()
  else outgoing.end(body)
  return promise
}
