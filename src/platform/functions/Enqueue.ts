/** Implements `context.enqueue`, which makes an async call through the node's gateway. */
import type { Enqueue } from "./Handler.ts"
import * as TransportHeaders from "./protocol/TransportHeaders.ts"

export interface Gateway {
  readonly server: () => string | undefined
  readonly fetch: typeof fetch
}

/** The gateway of the node that runs this function. */
export const own: Gateway = { server: () => process.env["SHOAL_SERVER"], fetch: (url, init) => fetch(url, init) }

const digests = ["content-digest", "content-md5", "digest", "repr-digest"]

/** Callers often pass on their own request's headers. Those describe its connection and its body, not the job's. */
const headersFor = (body: unknown, given: Headers): Headers => {
  const headers = new Headers(TransportHeaders.remove([...given]))
  headers.delete("host")
  if (body instanceof Uint8Array) return headers

  // Only a request has these. Without them, the caller has described the new body, and that stands.
  const isForwarded = given.has("host") || given.has("content-length")
  if (isForwarded) headers.delete("content-encoding")
  // Text may be the request's own body, like bytes, but cannot be compressed.
  if (typeof body === "string") return headers

  if (isForwarded) {
    for (const name of digests) headers.delete(name)
    if (!/^[^;]*[/+]json\s*(?:;|$)/i.test(headers.get("content-type") ?? "")) headers.delete("content-type")
  }
  if (body !== undefined && !headers.has("content-type")) headers.set("content-type", "application/json")
  return headers
}

/** As JSON, these would be `{}`. */
const toBytes = (body: unknown): unknown => {
  if (body instanceof DataView) return new Uint8Array(body.buffer, body.byteOffset, body.byteLength)
  return body instanceof ArrayBuffer ? new Uint8Array(body) : body
}

export const make =
  ({ fetch, server }: Gateway): Enqueue =>
  async (name, given, { delayMs, headers: own, idempotencyKey, path = "" } = {}) => {
    if (!/^[a-z\d][\w.:@-]*$/.test(name)) throw new TypeError(`cannot enqueue a job: "${name}" is not a function name`)
    const base = `${server()}/async-function/${name}/`
    const url = new URL(base + path.replace(/^\//, ""))
    if (!url.href.startsWith(new URL(base).href)) {
      throw new TypeError(`cannot enqueue a job: ${path} is outside the function's URL`)
    }
    const body = given instanceof Blob ? await given.bytes() : toBytes(given)
    const headers = headersFor(body, new Headers(own))
    if (delayMs !== undefined) {
      const isExact = delayMs < 1e9 // A duration has at most nine digits.
      headers.set("x-shoal-delay", isExact ? `${Math.max(0, Math.ceil(delayMs))}ms` : `${Math.ceil(delayMs / 1000)}s`)
    }
    if (idempotencyKey !== undefined) headers.set("idempotency-key", idempotencyKey)
    const isText = body === undefined || typeof body === "string"
    const response = await fetch(url, {
      method: "POST",
      headers,
      body: body instanceof Uint8Array ? new Uint8Array(body) : isText ? body ?? null : JSON.stringify(body)
    })
    const text = await response.text()
    const callId = response.headers.get("x-call-id")
    if (response.status === 202 && callId !== null) return callId
    const { message, reason, retryable }: Record<string, unknown> = JSON.parse(text)
    throw Object.assign(new Error(`cannot enqueue a job for ${name}: ${String(message)}`), { reason, retryable })
  }
