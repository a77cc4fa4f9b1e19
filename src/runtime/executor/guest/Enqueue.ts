/** Implements `context.enqueue`, which makes an async call through the node's gateway. */

export interface Options {
  /** The path and query to call, relative to the function. Default: `/`. */
  readonly path?: string | undefined
  readonly headers?: Readonly<Record<string, string>> | undefined
  /** How long to wait before the first attempt, in milliseconds. */
  readonly delayMs?: number | undefined
  /** Deduplicates jobs. If several jobs for the same function have the same key, only one is queued. */
  readonly idempotencyKey?: string | undefined
}

/** Enqueues a job, and resolves to its call ID once the job is durable. `name` may end in `:alias` or `@version`. A
 * string or `Uint8Array` is sent unchanged, and any other body is sent as JSON. */
export type Enqueue = (name: string, body?: unknown, options?: Options) => Promise<string>

export const enqueue: Enqueue = async (name, body, { delayMs, headers: own, idempotencyKey, path = "" } = {}) => {
  if (!/^[a-z\d][\w.:@-]*$/.test(name)) throw new TypeError(`cannot enqueue a job: "${name}" is not a function name`)
  const base = `${process.env["SHOAL_SERVER"]}/async-function/${name}/`
  const url = new URL(base + path.replace(/^\//, ""))
  if (!url.href.startsWith(new URL(base).href)) {
    throw new TypeError(`cannot enqueue a job: ${path} is outside the function's URL`)
  }
  const headers = new Headers(own)
  if (delayMs !== undefined) {
    const isExact = delayMs < 1e9 // A duration has at most nine digits.
    headers.set("x-shoal-delay", isExact ? `${Math.max(0, Math.ceil(delayMs))}ms` : `${Math.ceil(delayMs / 1000)}s`)
  }
  if (idempotencyKey !== undefined) headers.set("idempotency-key", idempotencyKey)
  const isText = body === undefined || typeof body === "string"
  const isJson = !isText && !(body instanceof Uint8Array)
  if (isJson && !headers.has("content-type")) headers.set("content-type", "application/json")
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
