/** Implements `context.enqueue` and `context.cancel`, which call the node's gateway. */
import * as TransportHeaders from "../contract/protocol/TransportHeaders.ts"
import * as EnqueueOptions from "./EnqueueOptions.ts"
import type { Cancel, Enqueue, JobState } from "./Handler.ts"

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

/** `Headers` converts null to the string "null", which would give every job the same key. */
const hasMissingKey = (headers: object = {}): boolean =>
  Object.entries(headers).some(([name, value]) => name.toLowerCase() === "idempotency-key" && (value ?? null) === null)

/** As JSON, these would be `{}`. */
const toBytes = (body: unknown): unknown => {
  if (body instanceof DataView) return new Uint8Array(body.buffer, body.byteOffset, body.byteLength)
  return body instanceof ArrayBuffer ? new Uint8Array(body) : body
}

/** A typed job's payload is always JSON, even if it is a string. */
const toPayload = (body: unknown): string =>
  body instanceof Blob || toBytes(body) instanceof Uint8Array
    ? EnqueueOptions.invalid("the payload of a typed job must be a JSON value")
    : JSON.stringify(body ?? null)

const toUrl = (server: string | undefined, name: string, path: string, action?: string): URL => {
  if (!/^[a-z\d][\w.:@-]*$/.test(name)) EnqueueOptions.invalid(`"${name}" is not a function name`, action)
  const base = `${server}/async-function/${name}/`
  const url = new URL(base + path.replace(/^\//, ""))
  return url.href.startsWith(new URL(base).href)
    ? url
    : EnqueueOptions.invalid(`${path} is outside the function's URL`, action)
}

/** A duration has at most nine digits. */
const toDuration = (ms: number): string => ms < 1e9 ? `${Math.max(0, Math.ceil(ms))}ms` : `${Math.ceil(ms / 1000)}s`

const toError = (action: string, text: string): Error => {
  const { message, reason, retryable }: Record<string, unknown> = JSON.parse(text)
  return Object.assign(new Error(`cannot ${action}: ${String(message)}`), { reason, retryable })
}

export const make =
  ({ fetch, server }: Gateway): Enqueue => async (name, given, wanted, ...more: ReadonlyArray<unknown>) => {
    const options = wanted || {}
    const { delayMs, isTyped, key, path } = EnqueueOptions.check(options, ...more)
    const { headers: own, onDuplicate } = options
    const url = toUrl(server(), name, path)

    const value = isTyped ? toPayload(given) : given
    const body = value instanceof Blob ? await value.bytes() : toBytes(value)
    const headers = headersFor(body, new Headers(own))
    if (isTyped) headers.set("content-type", "application/json")
    if (delayMs !== undefined) headers.set("x-shoal-delay", toDuration(delayMs))
    if (key !== undefined) headers.set("idempotency-key", key)
    else if (hasMissingKey(own)) headers.delete("idempotency-key")

    const isText = body === undefined || typeof body === "string"
    const response = await fetch(url, {
      method: "POST",
      headers,
      body: body instanceof Uint8Array ? new Uint8Array(body) : isText ? body ?? null : JSON.stringify(body)
    })
    const text = await response.text()
    const callId = response.headers.get("x-call-id")
    if (response.status !== 202 || callId === null) throw toError(`enqueue a job for ${name}`, text)

    const { duplicate, state }: { readonly duplicate?: true; readonly state?: JobState } = JSON.parse(text || "{}")
    if (duplicate) onDuplicate?.(state)
    return callId
  }

export const makeCancel = ({ fetch, server }: Gateway): Cancel => async (name, callId) => {
  if (typeof callId !== "string" || !/^[\w-]+$/.test(callId)) {
    EnqueueOptions.invalid("pass the function's name, and the call ID that enqueue() returned", "cancel")
  }

  const response = await fetch(toUrl(server(), name, callId, "cancel"), { method: "DELETE" })
  const text = await response.text()
  if (response.status !== 200) throw toError(`cancel a job of ${name}`, text)
  const { state }: { readonly state: JobState | null } = JSON.parse(text)
  return state
}

export const connect = (gateway: Gateway): { readonly enqueue: Enqueue; readonly cancel: Cancel } => ({
  enqueue: make(gateway),
  cancel: makeCancel(gateway)
})
