/** The dashboard's admin API client. The token stays in memory and is sent only to the node that served the page.
 * Requests omit cookies and the referrer, and never follow redirects. */
import * as AdminRequest from "../api/AdminRequest.ts"
import type * as Endpoints from "../api/Endpoints.ts"

/** A failed request. `status` is 0 if the node did not respond. */
export class RequestError extends Error {
  readonly status: number
  readonly answer: Readonly<Record<string, unknown>>

  constructor(status: number, message: string, answer: Readonly<Record<string, unknown>> = {}) {
    super(message)
    this.status = status
    this.answer = answer
  }
}

export const messageOf = (error: unknown): string => error instanceof Error ? error.message : String(error)

let token = ""

export const setToken = (given: string): void => {
  token = given
}

/** Whether the user entered an access token rather than the node's dashboard token. */
export const hasAccessToken = (): boolean => token.startsWith("shoal_")

/** Whether a request failed only because it is outside the token's scope. */
export const isOutOfScope = (error: unknown): boolean =>
  error instanceof RequestError && error.answer["reason"] === "out-of-scope"

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === "object" && value !== null

const toRequestError = async (response: Response): Promise<RequestError> => {
  const answer: unknown = await response.json().catch(() => undefined)
  const fields = isObject(answer) ? answer : {}
  const { message } = fields
  return new RequestError(
    response.status,
    typeof message === "string" ? message : `The node returned status ${response.status}.`,
    fields
  )
}

export type Options<R extends AdminRequest.Route> = AdminRequest.Input<R> & { readonly signal?: AbortSignal }

/** Returns a 2xx response without reading its body. Throws `RequestError` otherwise. */
export const open = async <R extends AdminRequest.Route>(route: R, options: Options<R>): Promise<Response> => {
  const { body = null, contentType, method, path } = AdminRequest.make(route, options)
  const { signal } = options
  // The URL is relative, so that the dashboard also works behind a proxy that adds a path prefix.
  const response = await fetch(path.slice(1), {
    method,
    headers: {
      authorization: `Bearer ${token}`,
      ...(contentType === undefined ? {} : { "content-type": contentType })
    },
    body: body as string | Uint8Array<ArrayBuffer> | null,
    cache: "no-store",
    credentials: "omit",
    redirect: "error",
    referrerPolicy: "no-referrer",
    signal: signal ?? null
  }).catch((error: unknown) => {
    if (signal?.aborted === true) throw error
    throw new RequestError(0, "The node is not responding.")
  })
  if (!response.ok) throw await toRequestError(response)
  return response
}

const timeoutMs = 10_000

export const fetchJson = async <R extends AdminRequest.Route>(
  route: R,
  options: Options<R>
): Promise<Endpoints.Result<R>> => {
  const response = await open<R>(route, { signal: AbortSignal.timeout(timeoutMs), ...options }).catch(
    (error: unknown) => {
      throw error instanceof RequestError ? error : new RequestError(0, "The node is not responding.")
    }
  )
  return await response.json() as Endpoints.Result<R>
}

export const base64 = (bytes: Uint8Array): string => {
  const parts: Array<string> = []
  for (let at = 0; at < bytes.length; at += 8192) parts.push(String.fromCharCode(...bytes.subarray(at, at + 8192)))
  return btoa(parts.join(""))
}
