/** Detects a function's handler style from its exports. Fetch handlers are tried first, and other adapters load on
 * demand. */
import { readFileSync } from "node:fs"
import type * as Control from "./Control.ts"
import * as Handler from "./Handler.ts"
import * as HandlerSignature from "./HandlerSignature.ts"
import * as ListenInterceptor from "./ListenInterceptor.ts"
import * as StackTraces from "./StackTraces.ts"

export class NoHandler extends StackTraces.UsageError {}

/** How long to wait for a module with no exports to call `listen`. */
const listenMs = 5000

type Method = (...values: ReadonlyArray<unknown>) => unknown

const isObject = (value: unknown): value is object =>
  (typeof value === "object" && value !== null) || typeof value === "function"

const fieldOf = (owner: unknown, name: string): unknown => isObject(owner) ? Reflect.get(owner, name) : undefined

const isFunction = (value: unknown): value is Method => typeof value === "function"

/** A CommonJS module with no exports yields an empty object. */
const isEmpty = (exported: unknown): boolean =>
  isObject(exported) && Object.getPrototypeOf(exported) === Object.prototype && Reflect.ownKeys(exported).length === 0

/** Unwraps the default export from CommonJS interop and promises. */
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

/** Rejects with `NoHandler`, or with any error that the app throws while initializing. */
export const find = async (module: unknown, about: Control.StartHead): Promise<Handler.Handler> => {
  const { exported } = await defaultOf(module)
  const handler = detectFetch(exported, about) ?? detectEffectRouter(module) ??
    await detectLambda(module, exported, about)
  if (handler !== undefined) {
    ListenInterceptor.release()
    return handler
  }
  const isSilent = exported === undefined && isObject(module) && Object.keys(module).every((name) => name === "default")
  const app = isObject(exported)
    ? exported
    : detectMiddleware(module, about) ?? await ListenInterceptor.first(isSilent ? listenMs : 0)
  const listener = app === undefined ? undefined : await (await import("./adapters/Listener.ts")).find(app)
  if (listener === undefined) throw new NoHandler(`it has no handler: ${describeExports(module, exported)}. ${remedy}`)
  return listener
}

const detectFetch = (exported: unknown, about: Control.StartHead): Handler.Handler | undefined => {
  const { env } = about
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
  return isFunction(handler) && isFunction(fieldOf(module, "dispose"))
    ? Handler.fetchStyle((request) => handler(request))
    : undefined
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
  return isFunction(handler) ? (await import("./adapters/Lambda.ts")).make(handler, about) : undefined
}

const describeExports = (module: unknown, exported: unknown): string => {
  if (exported !== undefined) {
    const names = isObject(exported) ? Object.keys(exported).slice(0, 5) : []
    const type = typeof exported === "object" ? "an object" : `a ${typeof exported}`
    const kind = exported === null ? "null" : Array.isArray(exported) ? "an array" : type
    return `its default export is ${kind}${names.length === 0 ? "" : ` with ${names.join(", ")}`}`
  }
  const names = isObject(module) ? Object.keys(module).filter((name) => name !== "default").slice(0, 5) : []
  return names.length === 0 ? "it exports nothing" : `it exports ${names.join(", ")}, but has no default export`
}

const remedy =
  "Export a default function that takes a Request and returns a Response. The default export can also be an object "
  + "with a `fetch` method, a node:http server, or an Express, Koa or Fastify app. For AWS Lambda, export `handler`."
