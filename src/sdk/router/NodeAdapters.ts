/** Calls the handlers that take `(req, res)`: plain listeners and apps, and Vercel Functions. */
import type { AsyncLocalStorage } from "node:async_hooks"
import type * as Http from "node:http"
import * as Cookies from "../../contract/Cookies.ts"
import * as Adapter from "./Adapter.ts"
import * as BodyStreams from "./BodyStreams.ts"
import * as FetchAdapters from "./FetchAdapters.ts"
import * as NodeBridge from "./NodeBridge.ts"

/** Finds the listener of a function, a server, or an Express, Koa or Fastify app. */
export const listenerOf = async (app: unknown): Promise<NodeBridge.Listener | undefined> => {
  if (Adapter.isFunction(app)) return app
  const ready = Adapter.methodOf(app, "ready")
  if (ready !== undefined) {
    await ready()
    return listenerOf(Adapter.fieldOf(app, "server"))
  }
  const callback = Adapter.methodOf(app, "callback")
  if (callback !== undefined) return listenerOf(callback())
  const all = Adapter.methodOf(app, "listeners")?.("request")
  if (!Array.isArray(all) || all.length === 0) return undefined
  return (...values) => Promise.all(all.filter(Adapter.isFunction).map(async (each) => each.apply(app, values)))
}

const find = async ({ module, route, server }: Adapter.Source): Promise<NodeBridge.Listener | undefined> =>
  await listenerOf(await Adapter.exportOf(module, route.export ?? "default")) ??
    (route.export === undefined ? listenerOf(await server()) : undefined)

export const messageOf = (
  { request: { body, method }, url }: Adapter.Call,
  path = url.pathname
): NodeBridge.Message => ({
  method,
  url: path + url.search,
  body
})

export const node: Adapter.Adapter = async (source) => {
  const listener = await find(source)
  return listener &&
    ((call) =>
      NodeBridge.send(
        call,
        messageOf(call),
        (request, response) => listener(Object.assign(request, { params: call.params }), response)
      ))
}

class InvalidJson extends Error {
  readonly statusCode = 400
}

const parseBody = (type: string, bytes: Buffer): unknown => {
  if (type === "application/octet-stream") return bytes
  if (type === "text/plain") return bytes.toString()
  if (type === "application/x-www-form-urlencoded") return Adapter.parseQuery(bytes.toString())
  if (type !== "application/json") return undefined
  try {
    return bytes.length === 0 ? {} : JSON.parse(bytes.toString())
  } catch {
    throw new InvalidJson("Invalid JSON")
  }
}

const responseHelpers = (response: Http.ServerResponse): object => {
  const end = Adapter.end.bind(undefined, response)
  const json = (value: unknown): Http.ServerResponse => end("application/json", JSON.stringify(value) ?? "")
  return {
    json,
    status: (statusCode: number) => Object.assign(response, { statusCode }),
    send: (body: unknown) => {
      if (body === undefined || body === null) return end(undefined, "")
      if (typeof body === "string") return end("text/html", body)
      return body instanceof Uint8Array ? end("application/octet-stream", body) : json(body)
    },
    redirect: (first: number | string, location = String(first)) =>
      response.writeHead(typeof first === "number" ? first : 307, { location }).end()
  }
}

/** `req.body` is parsed on first use, and the request stream can still be read. */
const withHelpers =
  (listener: NodeBridge.Listener, { request: { headers } }: Adapter.Call, bytes: Buffer) =>
  async (request: Http.IncomingMessage, response: Http.ServerResponse): Promise<unknown> => {
    const set = (value: unknown): unknown => {
      Object.defineProperty(request, "body", { value, writable: true, enumerable: true, configurable: true })
      return value
    }
    const get = (): unknown =>
      set(parseBody(Adapter.mediaTypeOf(headers), headers.has("content-type") ? bytes : Buffer.alloc(0)))
    Object.defineProperty(request, "body", { get, set, enumerable: true, configurable: true })
    const query = Adapter.parseQuery(request.url?.replace(/^[^?]*/, "") ?? "")
    Object.assign(request, { query, cookies: Cookies.toObject(headers.get("cookie")) })
    try {
      return await listener(request, Object.assign(response, responseHelpers(response)))
    } catch (error) {
      if (!(error instanceof InvalidJson) || response.headersSent) throw error
      return response.writeHead(400).end(error.message)
    }
  }

/** Vercel passes a route's parameters in the query, and calls a cron job with `GET` and the project's secret. */
const prepare = (call: Adapter.Call): { readonly method: string; readonly url: URL } => {
  Adapter.setClient(call, "x-real-ip", "x-vercel-forwarded-for")
  const url = new URL(call.url)
  const { splat: _, ...named } = call.params
  const added = [...new URLSearchParams(call.addedQuery), ...Object.entries(named)]
  for (const [name, value] of added) url.searchParams.set(name, value)
  if (call.run === undefined) return { method: call.request.method, url }
  const { headers } = call.request
  for (const name of ["content-type", "content-length"]) headers.delete(name)
  headers.set("user-agent", "vercel-cron/1.0")
  const secret = Adapter.fieldOf(call.env, "CRON_SECRET")
  if (typeof secret === "string") headers.set("authorization", `Bearer ${secret}`)
  return { method: "GET", url }
}

type RequestContext = Pick<Adapter.Context, "waitUntil">

/** Returns the storage behind the global in which `@vercel/functions` looks for the current call. The functions of a
 * group share it. */
const requestContexts = (): AsyncLocalStorage<RequestContext> => {
  const key = Symbol.for("@vercel/request-context")
  const { AsyncLocalStorage } = process.getBuiltinModule("node:async_hooks")
  const known = Adapter.fieldOf(Reflect.get(globalThis, key), "storage")
  const storage = known instanceof AsyncLocalStorage ? known : new AsyncLocalStorage<RequestContext>()
  Reflect.set(globalThis, key, { storage, get: () => storage.getStore() })
  return storage
}

export const vercel: Adapter.Adapter = async (source) => {
  const contexts = requestContexts()
  const within = <A>({ context: { waitUntil } }: Adapter.Call, run: () => A): A => contexts.run({ waitUntil }, run)
  const { module, route } = source
  const exported = Adapter.exportOf(module, route.export ?? "default")
  const runtime = Adapter.fieldOf(Adapter.exportOf(module, "config"), "runtime") ?? Adapter.exportOf(module, "runtime")
  const isWeb = runtime === "edge" || runtime === "experimental-edge" || !Adapter.isFunction(exported) ||
    Adapter.methodOf(exported, "fetch") !== undefined
  const web = isWeb ? FetchAdapters.find(module, route.export) : undefined
  if (web !== undefined) {
    return async (call) => {
      const { method, url } = prepare(call)
      const { body, headers, signal } = call.request
      const sent = method === "GET" ? null : body && BodyStreams.toByteStream(body, headers.get("content-length"))
      const request = new Request(url, { method, headers, signal, body: sent, duplex: "half" })
      return within(call, () => web(request, { waitUntil: call.context.waitUntil }))
    }
  }
  const listener = await find(source)
  // An app brings its own helpers.
  const isApp = exported !== listener || Adapter.methodOf(exported, "listen") !== undefined
  return listener && (async (call) => {
    const { method, url } = prepare(call)
    const message = { method, url: url.pathname + url.search, body: method === "GET" ? null : call.request.body }
    const current: NodeBridge.Listener = (request, response) => within(call, () => listener(request, response))
    if (isApp) return NodeBridge.send(call, message, current)
    const body = message.body === null ? Buffer.alloc(0) : await Adapter.bodyOf(call.request)
    return NodeBridge.send(call, { ...message, body }, withHelpers(current, call, body))
  })
}
