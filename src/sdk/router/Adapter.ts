/** The contract between the router and the adapters, each of which calls one type of handler.
 *
 * A deploy compiles the adapters of its declared types into the function. The executor uses them for detected ones. */
import type * as Http from "node:http"
import type { About } from "../../contract/protocol/RouterLink.ts"

export type Method = (...values: ReadonlyArray<unknown>) => unknown
export type Environment = object

/** The part of a fetch handler's context that the adapters use. */
export interface Context {
  readonly callId: string
  readonly deadline: number
  readonly base: string
  readonly client: string | undefined
  readonly waitUntil: (work: Promise<unknown>) => void
}

export interface Call {
  readonly request: Request
  readonly url: URL
  readonly env: Environment
  readonly context: Context
  /** The route's parameters, decoded and as the client sent them. */
  readonly params: Readonly<Record<string, string>>
  readonly rawParams: Readonly<Record<string, string>>
  /** The query that a rewrite added. */
  readonly addedQuery: string
  /** Set for a scheduled run. */
  readonly run: { readonly cron: string; readonly time: string } | undefined
  /** Undefined if no executor has started the router, as in a test. */
  readonly about: About | undefined
  /** The stage of a REST API, and whether the client's path began with it. `url` lacks it. */
  readonly stage: { readonly name: string; readonly isInPath: boolean } | undefined
  /** Serves a request from the project's static files. */
  readonly serveFile: (request: Request) => Promise<Response>
}

export interface Handler {
  (call: Call): Promise<unknown>
  /** Whether its platform gives an instance one call at a time. */
  readonly isSerial?: boolean
}

export interface Route {
  /** Absent if the route takes every method. */
  readonly methods?: ReadonlyArray<string> | undefined
  /** Absent if the route runs on a schedule. */
  readonly path?: string | undefined
  readonly file: string
  readonly export?: string | undefined
  /** The event for a Lambda handler's scheduled runs. */
  readonly input?: unknown
  /** The media types that a REST API encodes, or that OpenFaaS leaves unparsed. */
  readonly binaryTypes?: ReadonlyArray<string> | undefined
}

export interface Source {
  readonly route: Route
  readonly module: unknown
  /** Waits for the server that the module starts while it loads. */
  readonly server: () => Promise<unknown>
}

/** Returns undefined if the module has no such handler. */
export type Adapter = (source: Source) => Handler | undefined | Promise<Handler | undefined>

export const isObject = (value: unknown): value is object =>
  (typeof value === "object" && value !== null) || typeof value === "function"

export const isFunction = (value: unknown): value is Method => typeof value === "function"

export const fieldOf = (owner: unknown, name: string): unknown => isObject(owner) ? Reflect.get(owner, name) : undefined

/** Returns an object's method, bound to the object. */
export const methodOf = (owner: unknown, name: string): Method | undefined => {
  const method = fieldOf(owner, name)
  return isFunction(method) ? (...values) => Reflect.apply(method, owner, values) : undefined
}

/** Reads an export of an ES module, a CommonJS module, or one that was compiled to the other. */
export const exportOf = (module: unknown, name: string): unknown => {
  const inner = fieldOf(module, "default")
  // Some routers are proxies that return a function for any key, so only own properties count.
  const nested = isObject(inner) && Object.hasOwn(inner, name) ? fieldOf(inner, name) : undefined
  return name === "default" ? nested ?? inner : fieldOf(module, name) ?? nested
}

/** Parses a query or a form. A repeated name has a list of values. */
export const parseQuery = (text: string): Record<string, unknown> => ({
  ...process.getBuiltinModule("node:querystring").parse(text.replace(/^\?/, ""))
})

/** Parses a body as Express does, which accepts only an object or an array. Throws if it is invalid. */
export const parseJsonBody = (bytes: Buffer): unknown => {
  const value: unknown = JSON.parse(bytes.toString())
  if (!isObject(value)) throw new SyntaxError("expected an object or an array")
  return value
}

/** Sends a whole body. `fallback` is its type, unless the handler has set one. */
export const end = (
  response: Http.ServerResponse,
  fallback: string | undefined,
  body: string | Uint8Array
): Http.ServerResponse => {
  const type = response.getHeader("content-type")?.toString() ?? fallback
  if (response.statusCode === 204 || response.statusCode === 304) return response.end()
  if (type !== undefined) {
    const isText = typeof body === "string"
    response.setHeader("content-type", isText ? `${type.replace(/;\s*charset=[^;]*/i, "")}; charset=utf-8` : type)
  }
  return response.setHeader("content-length", Buffer.byteLength(body)).end(body)
}

export const bodyOf = async (request: Request): Promise<Buffer> => Buffer.from(await request.arrayBuffer())

export const mediaTypeOf = (headers: Headers): string =>
  (headers.get("content-type") ?? "text/plain").replace(/\s*;.*/s, "").toLowerCase()

/** Sets the headers in which a platform reports the client's address. Handlers trust them, so a client must not. */
export const setClient = ({ context, request }: Call, ...names: ReadonlyArray<string>): void => {
  for (const name of names) request.headers.set(name, context.client ?? "127.0.0.1")
}

/** Copies a response, because the headers of a redirect or a fetched response cannot be changed. */
export const editable = (response: Response): Response => {
  const copy = new Response(response.body, response)
  // `fetch` has decompressed the body.
  if (response.url !== "" && copy.headers.has("content-encoding")) {
    for (const name of ["content-encoding", "content-length"]) copy.headers.delete(name)
  }
  return copy
}

/** Removes the fixed start of a route such as `/hello/*`, as the platforms that mount a function under its name do. */
export const pathWithin = ({ path = "" }: Route, { pathname }: URL): string =>
  /^[^:]*\/\*$/.test(path) ? `/${pathname.split("/").slice(path.split("/").length - 1).join("/")}` : pathname
