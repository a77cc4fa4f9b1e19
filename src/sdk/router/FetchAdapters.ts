/** Calls the handlers that take a `Request`: Shoal's own, and Netlify Functions. */
import * as Cookies from "../../contract/Cookies.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as ScheduledRun from "../../contract/ScheduledRun.ts"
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
export const extend = (context: object, fields: object): object =>
  new Proxy(context, { get: (target, name) => Reflect.get(Object.hasOwn(fields, name) ? fields : target, name) })

export const runScheduled = (
  scheduled: Adapter.Method,
  { context, run }: Adapter.Call,
  env: object
): Promise<Response> => ScheduledRun.run(scheduled, { cron: run?.cron, time: run?.time, env, context })

export const scheduledOf = ({ module, route }: Adapter.Source): Adapter.Method | undefined =>
  [Adapter.exportOf(module, route.export ?? "default"), module]
    .filter((owner) => Adapter.isObject(owner) && "scheduled" in owner)
    .map((owner) => Adapter.methodOf(owner, "scheduled"))[0]

export const fetch: Adapter.Adapter = (source) => {
  const handler = find(source.module, source.route.export)
  const scheduled = scheduledOf(source)
  if (handler === undefined && (scheduled === undefined || source.route.path !== undefined)) return undefined
  return async (call) =>
    call.run !== undefined && scheduled !== undefined
      ? runScheduled(scheduled, call, call.env)
      : handler?.(call.request, call.env, extend(call.context, { params: call.params }))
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
