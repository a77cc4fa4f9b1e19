/** Detects a function's handler style from its exports. Fetch handlers are tried first, and other adapters load on
 * demand. */
import { readFileSync } from "node:fs"
import * as HandlerSignature from "../../../contract/HandlerSignature.ts"
import * as RouterLink from "../../../contract/protocol/RouterLink.ts"
import type * as Typed from "../adapters/Typed.ts"
import type * as Control from "../channel/Control.ts"
import * as StackTraces from "../StackTraces.ts"
import * as Bindings from "./Bindings.ts"
import * as Disposal from "./Disposal.ts"
import * as Handler from "./Handler.ts"
import * as ListenInterceptor from "./ListenInterceptor.ts"
import * as ReleaseHandler from "./ReleaseHandler.ts"
import * as ScheduledHandler from "./ScheduledHandler.ts"

export class NoHandler extends StackTraces.UsageError {}

/** The app has no handler and nothing left to do, so it would exit with code 0 under Node.js. */
export class Finished extends NoHandler {}

/** How long to wait for a module with no exports to call `listen`. */
const listenMs = 5000
/** A module that exports only `scheduled` may still call `listen` just after it loads. HTTP requests wait this long for
 * that to happen before they get a 404. */
const lateListenMs = 1000

type Method = (...values: ReadonlyArray<unknown>) => unknown

const isObject = (value: unknown): value is object =>
  (typeof value === "object" && value !== null) || typeof value === "function"

const fieldOf = (owner: unknown, name: string): unknown => isObject(owner) ? Reflect.get(owner, name) : undefined

const isFunction = (value: unknown): value is Method => typeof value === "function"

/** Importing a CommonJS module with no exports yields an empty object. */
const isEmpty = (exported: unknown): boolean =>
  isObject(exported) && Object.getPrototypeOf(exported) === Object.prototype && Reflect.ownKeys(exported).length === 0

/** Returns the default export, unwrapping CommonJS interop objects and awaiting promises. */
const defaultOf = async (module: unknown): Promise<{ readonly exported: unknown }> => {
  const found = fieldOf(module, "default")
  if (isEmpty(found)) return { exported: undefined }
  const exported = fieldOf(found, "__esModule") === true ? fieldOf(found, "default") ?? found : found
  // An itty-router instance has a method for every name, including `then`, so it must not be awaited.
  return { exported: isFunction(fieldOf(exported, "fetch")) ? exported : await exported }
}

/** Express and Connect apps are recognized by their `handle` and `use` methods. */
const isListener = (exported: Method, { bundlePath }: Control.StartHead): boolean => {
  if (isFunction(fieldOf(exported, "handle")) && isFunction(fieldOf(exported, "use"))) return true
  return exported.length >= 2 &&
    HandlerSignature.isListener(Function.prototype.toString.call(exported), () => readFileSync(bundlePath, "latin1"))
}

/** Lists a module's named exports. Skips the `module.exports` entry that Node.js adds when it imports CommonJS. */
const namesOf = (module: unknown): ReadonlyArray<string> =>
  isObject(module) ? Object.keys(module).filter((name) => name !== "default" && name !== "module.exports") : []

/** Returns the module's handler, or undefined if the module exports no handler and has not called `listen` yet. */
export const detect = async (module: unknown, about: Control.StartHead): Promise<Handler.Handler | undefined> => {
  const { exported } = await defaultOf(module)
  // Some routers are proxies that return a function for any key, so only own properties count.
  const onStart = isObject(exported) && Object.hasOwn(exported, RouterLink.onStart) &&
    Reflect.get(exported, RouterLink.onStart)
  const traits = isFunction(onStart) &&
    onStart({ name: about.name, memoryMb: about.memoryMb } satisfies RouterLink.About)
  if (fieldOf(traits, "isSerial" satisfies keyof RouterLink.Traits) === true) Handler.traits().isSerial = true
  const handler = await detectLambdaBySignature(exported, about) ?? detectFetch(exported, about) ??
    detectEffectRouter(module) ?? await detectLambda(module, exported, about)
  if (handler === undefined) {
    return await detectServer(module, exported, about) ?? detectNamed(exported ?? module, about)
  }
  ListenInterceptor.release()
  return handler
}

/** Finds a Workers-style `scheduled` handler on the default export or among the named exports. */
export const detectScheduled = async (module: unknown): Promise<ScheduledHandler.Scheduled | undefined> =>
  ScheduledHandler.of((await defaultOf(module)).exported) ?? ScheduledHandler.of(module)

/** Rejects with `NoHandler`, or with any error that the app throws while initializing. */
export const find = async (module: unknown, about: Control.StartHead): Promise<Handler.Handler> => {
  const handler = await findServing(module, about)
  return ReleaseHandler.find(module) === undefined ? handler : ReleaseHandler.route(module, handler, about)
}

const findServing = async (module: unknown, about: Control.StartHead): Promise<Handler.Handler> => {
  const handler = await detect(module, about) ?? await detectLate(module, about)
  const scheduled = await detectScheduled(module)
  if (scheduled !== undefined) return ScheduledHandler.route(scheduled, handler ?? awaitServer(about), about)
  if (handler === undefined) throw new NoHandler(await explain(module))
  return handler
}

const detectLate = async (module: unknown, about: Control.StartHead): Promise<Handler.Handler | undefined> => {
  const isSilent = (await defaultOf(module)).exported === undefined && namesOf(module).length === 0
  await ListenInterceptor.wait(isSilent ? listenMs : 0)
  return detect(undefined, about)
}

/** Returns the HTTP handler for a module that exports only `scheduled`. It responds with 404 unless the module later
 * calls `listen`. */
export const awaitServer = (about: Control.StartHead): Handler.Handler => {
  const late = ListenInterceptor.wait(lateListenMs)
  let handler: Handler.Handler | undefined
  return async (call) => {
    await late
    handler ??= await detect(undefined, about)
    return (handler ?? ScheduledHandler.notFound)(call)
  }
}

/** Explains why a module's exports contain no handler, and suggests a fix. */
export const explain = async (module: unknown): Promise<string> =>
  `it has no handler: ${describeExports(module, (await defaultOf(module)).exported)}. ${remedy}`

const detectServer = async (
  module: unknown,
  exported: unknown,
  about: Control.StartHead
): Promise<Handler.Handler | undefined> => {
  const app = isObject(exported) ? exported : detectMiddleware(module, about)
  const server = ListenInterceptor.first()
  if (app === undefined && server === undefined) return undefined
  const Listener = await import("../adapters/Listener.ts")
  // If a server wraps the exported app, use the server, because WebSocket libraries attach to it and not to the app.
  if (server?.listeners("request").some((listener) => listener === app) === true) return Listener.find(server)
  return isFunction(app) && HandlerSignature.usesVercelHelpers(Function.prototype.toString.call(app))
    ? asType("vercel", app, about)
    : await Listener.find(app) ?? Listener.find(server)
}

const asType = async (
  type: Typed.Type,
  handler: Method,
  about: Control.StartHead
): Promise<Handler.Handler | undefined> => (await import("../adapters/Typed.ts")).make(type, handler, about)

const methods = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"]

/** Matches exports named after HTTP methods, such as `GET`, or a Lambda handler that is the only exported function. */
const detectNamed = async (exports: unknown, about: Control.StartHead): Promise<Handler.Handler | undefined> => {
  const routeOf = (method: string): unknown =>
    fieldOf(exports, method) ?? (method === "HEAD" ? routeOf("GET") : undefined)
  const allowed = methods.filter((method) => isFunction(routeOf(method)))
  if (allowed.length === 0) {
    const names = namesOf(exports).filter((name) => name !== "scheduled" && isFunction(fieldOf(exports, name)))
    // On its own, `release` may be the handler.
    const [name, other] = names.length === 1 ? names : names.filter((each) => each !== "release")
    return name !== undefined && other === undefined
      ? detectLambdaBySignature(fieldOf(exports, name), about, HandlerSignature.takesEvent)
      : undefined
  }
  return Handler.fetchStyle((request, context) => {
    const route = allowed.includes(request.method) ? routeOf(request.method) : undefined
    if (isFunction(route)) return route(request, Bindings.envOf(about), context)
    return new Response(null, {
      status: request.method === "OPTIONS" ? 204 : 405,
      headers: { allow: allowed.join(", ") }
    })
  })
}

/** Matches a Lambda handler that is not named `handler`. */
const detectLambdaBySignature = async (
  handler: unknown,
  about: Control.StartHead,
  matches = HandlerSignature.isLambda
): Promise<Handler.Handler | undefined> =>
  isFunction(handler) && matches(Function.prototype.toString.call(handler))
    ? asType("lambda", handler, about)
    : undefined

const detectFetch = (exported: unknown, about: Control.StartHead): Handler.Handler | undefined => {
  const env = Bindings.envOf(about)
  if (isFunction(exported) && !isListener(exported, about)) {
    return Handler.fetchStyle((request, context) => exported(request, env, context))
  }
  const fetch = fieldOf(exported, "fetch")
  return isFunction(fetch)
    ? Handler.fetchStyle((request, context) => fetch.call(exported, request, env, context))
    : undefined
}

/** Matches Effect's `export const { handler, dispose } = HttpRouter.toWebHandler(...)`. */
const detectEffectRouter = (module: unknown): Handler.Handler | undefined => {
  const handler = fieldOf(module, "handler")
  const dispose = fieldOf(module, "dispose")
  if (!isFunction(handler) || !isFunction(dispose)) return undefined

  Disposal.current()?.onStop(dispose, { unlessHandled: true })
  return Handler.fetchStyle((request) => handler(request))
}

/** Matches `export const handler = (req, res, next) => ...`, which Astro and SvelteKit generate. */
const detectMiddleware = (module: unknown, about: Control.StartHead): object | undefined => {
  const handler = fieldOf(module, "handler")
  return isFunction(handler) && isListener(handler, about) ? handler : undefined
}

/** Matches an AWS Lambda handler, but not a Polka app, which also has a `handler` property. */
const detectLambda = async (
  module: unknown,
  exported: unknown,
  about: Control.StartHead
): Promise<Handler.Handler | undefined> => {
  const own = isFunction(fieldOf(exported, "listen")) ? undefined : fieldOf(exported, "handler")
  const handler = fieldOf(module, "handler") ?? own
  if (detectMiddleware(module, about) !== undefined) return undefined
  return isFunction(handler) ? asType("lambda", handler, about) : undefined
}

const describeExports = (module: unknown, exported: unknown): string => {
  if (exported !== undefined) {
    const names = isObject(exported) ? Object.keys(exported).slice(0, 5) : []
    const type = typeof exported === "object" ? "an object" : `a ${typeof exported}`
    const kind = exported === null ? "null" : Array.isArray(exported) ? "an array" : type
    return `its default export is ${kind}${names.length === 0 ? "" : ` with ${names.join(", ")}`}`
  }
  const names = namesOf(module).slice(0, 5)
  return names.length === 0 ? "it exports nothing" : `it exports ${names.join(", ")}, but has no default export`
}

const remedy =
  "Export a default function that takes a Request and returns a Response. The default export can also be an object "
  + "with a `fetch` method, a node:http server, or an Express, Koa or Fastify app. For AWS Lambda, export `handler`."
