/** Calls Cloudflare Workers and Pages Functions that run as handlers. */
import * as RouterLink from "../../contract/protocol/RouterLink.ts"
import * as Adapter from "./Adapter.ts"
import * as BodyStreams from "./BodyStreams.ts"
import { extend, find, runScheduled, scheduledOf } from "./FetchAdapters.ts"
import * as LenientFetch from "./LenientFetch.ts"
import * as WorkerGlobals from "./WorkerGlobals.ts"
import * as WorkerHttp from "./WorkerHttp.ts"
import * as WorkerKv from "./WorkerKv.ts"

/** The parsed values of the variables in `jsonEnv`, and the bindings of workflows and queues. */
const typedVariables: Record<string, unknown> = {}

export const addBindings = (bindings: object): void => void Object.assign(typedVariables, bindings)

/** Returns the variables and bindings that a Worker can read outside a call. */
export const workerEnv = (): object => {
  const variables: object = Reflect.get(process, RouterLink.variables) ?? process.env
  const added = { ...typedVariables, ...Reflect.get(process, RouterLink.bindings)?.() }
  return Object.keys(added).length === 0 ? variables : { ...variables, ...added }
}

const listeners = new Map<string, Array<Adapter.Method>>()

/** Adds the small APIs that only Cloudflare has. */
const addExtensions = (): void => {
  class IdentityTransformStream extends TransformStream {
    // Its argument is a queuing strategy, and not a transformer.
    constructor() {
      super({ transform: (chunk, into) => into.enqueue(typeof chunk === "string" ? Buffer.from(chunk) : chunk) })
    }
  }
  class FixedLengthStream extends IdentityTransformStream {
    constructor(length?: unknown) {
      super()
      if (/^\d+$/.test(String(length))) BodyStreams.lengths.set(this.readable, String(length))
    }
  }
  const { scheduler } = process.getBuiltinModule("node:timers/promises")
  Object.assign(globalThis, { scheduler, IdentityTransformStream, FixedLengthStream })
  Object.defineProperty(Headers.prototype, "getAll", {
    configurable: true,
    writable: true,
    value(this: Headers, name: string): Array<string> {
      if (name.toLowerCase() !== "set-cookie") throw new TypeError(`getAll() can only be used with "Set-Cookie"`)
      return this.getSetCookie()
    }
  })
}

const parseVariable = (name: string): unknown => {
  try {
    return JSON.parse(process.env[name] ?? "")
  } catch {
    // The original error quotes the value, which may be a secret.
    throw new Error(`${name} is not valid JSON. Change its value, or remove it from "jsonEnv" in function.json`)
  }
}

interface Settings {
  readonly jsonEnv?: ReadonlyArray<string>
  readonly define?: object
  readonly isServiceWorker?: boolean
}

/** A Worker in the service worker format reads its variables and bindings from globals. */
const defineVariables = (): void => {
  for (const [name, value] of Object.entries(workerEnv())) {
    if (!(name in globalThis)) Reflect.set(globalThis, name, value)
  }
}

/** Defines the globals of a Worker. They must exist before its module loads. */
export const prepareCloudflare = ({ define, isServiceWorker, jsonEnv = [] }: Settings): void => {
  for (const name of jsonEnv) if (name in process.env) typedVariables[name] = parseVariable(name)
  Object.assign(globalThis, define)
  const addEventListener = (type: string, listener: Adapter.Method): void => {
    // A module may export a handler and also add a listener.
    if (!listeners.has(type)) defineVariables()
    listeners.set(type, [...listeners.get(type) ?? [], listener])
  }
  LenientFetch.install(true)
  WorkerKv.install()
  addExtensions()
  WorkerHttp.install()
  WorkerGlobals.install()
  // A cache may always miss.
  const cache = { match: async () => undefined, put: async () => undefined, delete: async () => false }
  Object.assign(globalThis, { addEventListener, self: globalThis, caches: { default: cache, open: async () => cache } })
  if (isServiceWorker === true) defineVariables()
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

/** On Cloudflare, a Worker that forwards its request sends the body's length, and gets the origin's redirect instead of
 * following it. */
const toWorkerRequest = ({ body, headers, method, signal, url }: Request): Request =>
  new Request(url, {
    method,
    headers,
    signal,
    redirect: "manual",
    ...body !== null && { body: BodyStreams.toByteStream(body, headers.get("content-length")), duplex: "half" }
  })

const cloudflareCall = (call: Adapter.Call) => {
  const fetch = (input: string | URL | Request, init?: RequestInit) => call.serveFile(new Request(input, init))
  Adapter.setClient(call, "cf-connecting-ip", "x-real-ip")
  const request = toWorkerRequest(call.request)
  return { request: Object.assign(request, { cf: {} }), env: { ASSETS: { fetch }, ...call.env, ...typedVariables } }
}

/** Calls a Pages Function, or a list of them. After the last one, `next` serves the static files. */
const pagesFunction = ({ module, route }: Adapter.Source, name: string): Adapter.Handler | undefined => {
  const chain = [Adapter.exportOf(module, name)].flat()
  if (!chain.every(Adapter.isFunction)) return undefined
  const rest = /:([\w-]+)[*+]$/.exec(route.path ?? "")?.[1]
  return async (call) => {
    const { env, request: first } = cloudflareCall(call)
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

const findHandler = (given: Adapter.Source): Adapter.Handler | undefined => {
  const source = withoutClass(given)
  const { module, route } = source
  if (route.export?.startsWith("onRequest") === true) return pagesFunction(source, route.export)
  const handler = find(module, route.export) ?? (listeners.has("fetch") ? dispatchFetch : undefined)
  const scheduled = scheduledOf(source) ?? (listeners.has("scheduled") ? dispatchScheduled : undefined)
  if ((route.path === undefined ? scheduled : handler ?? scheduled) === undefined) return undefined
  return async (call) => {
    const { env, request } = cloudflareCall(call)
    if (call.run !== undefined && scheduled !== undefined) return runScheduled(scheduled, call, env)
    if (handler === undefined) return new Response("This function only runs on a schedule.\n", { status: 404 })
    const context = extend(call.context, { passThroughOnException: () => {}, props: {} })
    return handler(request, env, context)
  }
}

export const cloudflare: Adapter.Adapter = (source) => {
  const handler = findHandler(source)
  if (handler === undefined) return undefined
  return async (call) => {
    const { headers } = call.request
    // Only Cloudflare's network sets these, so Workers trust them.
    for (const name of [...headers.keys()].filter((each) => each.startsWith("cf-"))) headers.delete(name)
    return WorkerHttp.encode(await handler(call), call.request)
  }
}
