/** Calls the handlers that take a `Request`: Shoal's own, Cloudflare Workers, and Netlify Functions. */
import * as Cookies from "../../functions/Cookies.ts"
import * as KvNames from "../../functions/protocol/KvNames.ts"
import * as RouterLink from "../../functions/protocol/RouterLink.ts"
import * as ScheduledRun from "../../functions/ScheduledRun.ts"
import * as Adapter from "./Adapter.ts"
import * as EventAdapters from "./EventAdapters.ts"
import * as RoutePath from "./RoutePath.ts"

/** Finds a function, an object with `fetch`, or one export per method. */
export const find = (module: unknown, name?: string): Adapter.Method | undefined => {
  const exported = Adapter.exportOf(module, name ?? "default")
  const main = Adapter.methodOf(exported, "fetch") ?? exported
  if (Adapter.isFunction(main)) return main
  const of = (method: string): unknown => Adapter.exportOf(module, method) ?? (method === "HEAD" && of("GET"))
  const allowed: ReadonlyArray<string> = name === undefined
    ? RoutePath.methods.filter((method) => Adapter.isFunction(of(method)))
    : []
  return allowed.length === 0 ? undefined : (request, ...rest) => {
    const method = String(Adapter.fieldOf(request, "method"))
    const handler = allowed.includes(method) && of(method)
    return Adapter.isFunction(handler)
      ? handler(request, ...rest)
      : new Response(null, { status: method === "OPTIONS" ? 204 : 405, headers: { allow: allowed.join(", ") } })
  }
}

/** Adds fields to a context, whose own members may be getters. */
const extend = (context: object, fields: object): object =>
  new Proxy(context, { get: (target, name) => Reflect.get(Object.hasOwn(fields, name) ? fields : target, name) })

const runScheduled = (scheduled: Adapter.Method, { context, run }: Adapter.Call, env: object): Promise<Response> =>
  ScheduledRun.run(scheduled, { cron: run?.cron, time: run?.time, env, context })

const scheduledOf = ({ module, route }: Adapter.Source): Adapter.Method | undefined =>
  [Adapter.exportOf(module, route.export ?? "default"), module]
    .filter((owner) => Adapter.isObject(owner) && "scheduled" in owner)
    .map((owner) => Adapter.methodOf(owner, "scheduled"))[0]

export const fetch: Adapter.Adapter = (source) => {
  const [handler, scheduled] = [find(source.module, source.route.export), scheduledOf(source)]
  if (handler === undefined && (scheduled === undefined || source.route.path !== undefined)) return undefined
  return async (call) =>
    call.run !== undefined && scheduled !== undefined
      ? runScheduled(scheduled, call, call.env)
      : handler?.(call.request, call.env, extend(call.context, { params: call.params }))
}

const listeners = new Map<string, Array<Adapter.Method>>()

/** Unlike Cloudflare, Node.js takes a stream as a request's body only together with `duplex`. */
const allowStreams = (): void => {
  const complete = ([input, init]: ReadonlyArray<unknown>): ReadonlyArray<unknown> =>
    Adapter.isObject(init) && !("duplex" in init) && Adapter.fieldOf(init, "body") instanceof ReadableStream
      ? [input, { ...init, duplex: "half" }]
      : [input, init]
  Object.assign(globalThis, {
    fetch: new Proxy(globalThis.fetch, {
      apply: (target, _, values) => Reflect.apply(target, globalThis, complete(values))
    }),
    Request: new Proxy(Request, {
      construct: (target, values, self) => Reflect.construct(target, complete(values), self)
    })
  })
}

/** Adds the small APIs that only Cloudflare has. */
const addExtensions = (): void => {
  class IdentityTransformStream extends TransformStream {
    // A subclass's argument is a length, and not a transformer.
    constructor(_length?: unknown) {
      super({ transform: (chunk, into) => into.enqueue(typeof chunk === "string" ? Buffer.from(chunk) : chunk) })
    }
  }
  const { scheduler } = process.getBuiltinModule("node:timers/promises")
  Object.assign(globalThis, { scheduler, IdentityTransformStream, FixedLengthStream: IdentityTransformStream })
  Object.defineProperty(Headers.prototype, "getAll", {
    configurable: true,
    writable: true,
    value(this: Headers, name: string): Array<string> {
      if (name.toLowerCase() !== "set-cookie") throw new TypeError(`getAll() can only be used with "Set-Cookie"`)
      return this.getSetCookie()
    }
  })
}

/** Defines the globals of a Worker. They must exist before its module loads. */
export const prepareCloudflare = (emulation: number): void => {
  const addEventListener = (type: string, listener: Adapter.Method): void => {
    if (!listeners.has(type)) {
      // A Worker in the service worker format reads its variables and bindings from globals.
      for (
        const [name, value] of Object.entries({ ...process.env, ...Reflect.get(process, RouterLink.bindings)?.() })
      ) {
        if (!(name in globalThis)) Reflect.set(globalThis, name, value)
      }
    }
    listeners.set(type, [...listeners.get(type) ?? [], listener])
  }
  allowStreams()
  if (emulation >= 2) addExtensions()
  // A cache may always miss.
  const cache = { match: async () => undefined, put: async () => undefined, delete: async () => false }
  Object.assign(globalThis, { addEventListener, self: globalThis, caches: { default: cache, open: async () => cache } })
}

const dispatchFetch: Adapter.Method = (request, _, context) => {
  const responses: Array<unknown> = []
  const event = {
    type: "fetch",
    request,
    respondWith: (response: unknown) => void responses.push(response),
    waitUntil: Adapter.fieldOf(context, "waitUntil"),
    passThroughOnException: () => {}
  }
  for (const listener of listeners.get("fetch") ?? []) if (responses.length === 0) listener(event)
  if (responses.length === 0) throw new Error("no fetch listener called respondWith(), and there is no origin server")
  return responses[0]
}

const dispatchScheduled: Adapter.Method = (event) =>
  Promise.all((listeners.get("scheduled") ?? []).map(async (listener) => listener(event)))

/** On Cloudflare, a Worker that forwards its request gets the origin's redirect instead of following it. */
const withManualRedirects = ({ body, headers, method, signal, url }: Request): Request =>
  new Request(url, { method, headers, signal, redirect: "manual", ...body !== null && { body, duplex: "half" } })

const cloudflareCall = (call: Adapter.Call, emulation: number) => {
  const fetch = (input: string | URL | Request, init?: RequestInit) => call.serveFile(new Request(input, init))
  Adapter.setClient(call, "cf-connecting-ip", "x-real-ip")
  const request = emulation < 2 ? call.request : withManualRedirects(call.request)
  return { request: Object.assign(request, { cf: {} }), env: { ASSETS: { fetch }, ...call.env } }
}

/** Calls a Pages Function, or a list of them. After the last one, `next` serves the static files. */
const pagesFunction = ({ emulation, module, route }: Adapter.Source, name: string): Adapter.Handler | undefined => {
  const chain = [Adapter.exportOf(module, name)].flat()
  if (!chain.every(Adapter.isFunction)) return undefined
  const rest = /:([\w-]+)[*+]$/.exec(route.path ?? "")?.[1]
  return async (call) => {
    const { env, request: first } = cloudflareCall(call, emulation)
    const params = Object.fromEntries(
      Object.entries(call.rawParams).map(([key, value]) => [key, key === rest ? value.split("/") : value])
    )
    const shared = { env, params, data: {}, waitUntil: call.context.waitUntil, passThroughOnException: () => {} }
    const run = async (at: number, request: Request): Promise<unknown> => {
      const next = (input?: string | Request, init?: RequestInit): Promise<unknown> =>
        run(
          at + 1,
          input ? new Request(typeof input === "string" ? new URL(input, request.url) : input, init) : request
        )
      const handler = chain[at]
      return handler === undefined ? call.serveFile(request) : handler({ ...shared, request, next })
    }
    return run(0, first)
  }
}

/** Turns a `WorkerEntrypoint` class into the object that other Workers export. Each call gets its own instance. */
const withoutClass = (source: Adapter.Source): Adapter.Source => {
  const name = source.route.export ?? "default"
  const exported = Adapter.exportOf(source.module, name)
  const events = ["fetch", "scheduled"].filter((each) => Adapter.methodOf(Adapter.fieldOf(exported, "prototype"), each))
  if (!Adapter.isFunction(exported) || events.length === 0) return source
  const forward = (each: string): Adapter.Method => (event, env, context) =>
    Adapter.methodOf(Reflect.construct(exported, [context, env]), each)?.(event)
  return { ...source, module: { [name]: Object.fromEntries(events.map((each) => [each, forward(each)])) } }
}

export const cloudflare: Adapter.Adapter = (given) => {
  const source = withoutClass(given)
  const { module, route } = source
  if (route.export?.startsWith("onRequest") === true) return pagesFunction(source, route.export)
  const handler = find(module, route.export) ?? (listeners.has("fetch") ? dispatchFetch : undefined)
  const scheduled = scheduledOf(source) ?? (listeners.has("scheduled") ? dispatchScheduled : undefined)
  if ((route.path === undefined ? scheduled : handler ?? scheduled) === undefined) return undefined
  return async (call) => {
    const { env, request } = cloudflareCall(call, source.emulation)
    if (call.run !== undefined && scheduled !== undefined) return runScheduled(scheduled, call, env)
    if (handler === undefined) return new Response("This function only runs on a schedule.\n", { status: 404 })
    const context = extend(call.context, { passThroughOnException: () => {}, props: {} })
    return handler(request, env, context)
  }
}

/** Defines the global that Netlify's functions read their variables from. */
export const prepareNetlify = (): void => {
  const env = {
    get: (name: string) => process.env[name],
    has: (name: string) => name in process.env,
    set: (name: string, value: string) => void (process.env[name] = value),
    delete: (name: string) => void delete process.env[name],
    toObject: () => ({ ...process.env })
  }
  Object.assign(globalThis, { Netlify: { env } })
}

type Cookie = Readonly<Record<string, unknown>>

const formatCookie = ({ expires, name, value, ...cookie }: Cookie): string => {
  const date = expires instanceof Date || typeof expires === "number" ? new Date(expires).toUTCString() : undefined
  const { domain, httpOnly, maxAge, path, sameSite, secure } = cookie
  const attributes = { Secure: secure, HttpOnly: httpOnly, "Max-Age": maxAge, Domain: domain, SameSite: sameSite }
  const parts = Object.entries({ [String(name)]: value, ...attributes, Path: path, Expires: date })
    .filter(([, each]) => each !== undefined && each !== false)
    .map(([key, each]) => each === true ? key : `${key}=${String(each)}`)
  if (parts.some((part) => part.includes(";"))) throw new TypeError(`the cookie ${String(name)} contains a semicolon`)
  return parts.join("; ")
}

const netlifyContext = ({ context, params, request, url }: Adapter.Call, changed: Array<string>): object => {
  const { splat, ...named } = params
  const set = (cookie: Cookie | string, value?: string): void =>
    void changed.push(formatCookie(typeof cookie === "string" ? { name: cookie, value } : cookie))
  return {
    account: { id: "" },
    cookies: {
      get: (name: string) => Cookies.parse(request.headers.get("cookie")).get(name),
      set,
      delete: (cookie: Cookie | string) =>
        set({ ...typeof cookie === "string" ? { name: cookie } : cookie, value: "", expires: 0 })
    },
    deploy: { context: "production", id: "", published: true },
    geo: {},
    ip: context.client ?? "",
    json: (value: unknown) => Response.json(value),
    log: console.log,
    params: { ...named, ...splat !== undefined && { 0: splat } },
    requestId: context.callId,
    server: { region: "" },
    site: { id: "", name: "", url: url.origin },
    url,
    waitUntil: context.waitUntil
  }
}

/** As on Netlify, a module that exports `handler` and no default function is in the Lambda-compatible format. */
const netlifyHandler = (source: Adapter.Source): ReturnType<Adapter.Adapter> => {
  const { module, route } = source
  const handler = Adapter.exportOf(module, route.export ?? "default")
  if (route.export === "handler" || !Adapter.isFunction(handler)) return EventAdapters.netlifyLambda(source)
  return async (call) => {
    const changed: Array<string> = []
    Adapter.setClient(call, "x-nf-client-connection-ip")
    const context = KvNames.withEnv(netlifyContext(call, changed), call.env)
    const returned = await handler(call.request, context) ?? new Response(null, { status: 204 })
    if (changed.length === 0 || !(returned instanceof Response)) return returned
    const response = Adapter.editable(returned)
    for (const cookie of changed) response.headers.append("set-cookie", cookie)
    return response
  }
}

/** A scheduled function expects a JSON body. Netlify's holds `next_run`, which an instance does not know. */
export const netlify: Adapter.Adapter = async (source) => {
  const handler = await netlifyHandler(source)
  if (handler === undefined || source.route.path !== undefined) return handler
  const init = { method: "POST", body: "{}", headers: { "content-type": "application/json" } }
  return (call) => handler({ ...call, request: new Request(call.request.url, init) })
}
