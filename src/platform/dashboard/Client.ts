/** The dashboard's admin API client. The token is sent only to the node that served the page.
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

/** A timeout, a broken connection and a truncated body all leave the request without a response. */
export const toError = (cause: unknown): RequestError =>
  cause instanceof RequestError ? cause : new RequestError(0, "The node is not responding.")

let token = ""

/** Empty while the page is locked. */
export const getToken = (): string => token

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

/** Returns a 2xx response without reading its body. Throws `RequestError` for any other. */
export const open = async <R extends AdminRequest.Route>(
  route: R,
  input: AdminRequest.Input<R>,
  signal: AbortSignal
): Promise<Response> => {
  const { body = null, contentType, method, path } = AdminRequest.make(route, input)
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
    signal
  })
  if (!response.ok) throw await toRequestError(response)
  return response
}

export const fetchJson = async <R extends AdminRequest.Route>(
  route: R,
  input: AdminRequest.Input<R>,
  signal: AbortSignal
): Promise<Endpoints.Result<R>> => await (await open<R>(route, input, signal)).json() as Endpoints.Result<R>

/** Leaves the node enough time to start a function. */
const commandTimeoutMs = 60_000

export const send = <R extends AdminRequest.Route>(
  route: R,
  input: AdminRequest.Input<R>
): Promise<Endpoints.Result<R>> => fetchJson<R>(route, input, AbortSignal.timeout(commandTimeoutMs))

export interface Page<R extends AdminRequest.Route> {
  readonly items: Endpoints.Result<R>
  /** The value of `after` that continues the list. */
  readonly next: string | undefined
}

export const fetchPage = async <R extends AdminRequest.Route>(
  route: R,
  input: AdminRequest.Input<R>,
  signal: AbortSignal
): Promise<Page<R>> => {
  const response = await open<R>(route, input, signal)
  const next = response.headers.get("x-shoal-next")
  const items = await response.json() as Endpoints.Result<R>
  return { items, next: next === null ? undefined : decodeURIComponent(next) }
}

export type LogLine = Endpoints.Line<"GET /system/logs">

export const parseLog = (text: string): ReadonlyArray<LogLine> =>
  text.split("\n").filter((line) => line !== "").map((line) => JSON.parse(line) as LogLine)
