/** Finds out what shape a function has, by what its module exports.
 *
 * Job: the fetch style first, because most functions have it; the code of the other shapes is loaded for those that have
 * one. What is no function at all is refused with what was found and what to do.
 * Boundary: how a shape answers calls is its own file below `shapes`. */
import { readFileSync } from "node:fs"
import type * as Control from "./Control.ts"
import * as Handler from "./Handler.ts"
import * as HandlerSignature from "./HandlerSignature.ts"
import * as ListenInterceptor from "./ListenInterceptor.ts"
import * as StackTraces from "./StackTraces.ts"

/** The module exports nothing that could answer calls. */
export class NoHandler extends StackTraces.Mistake {}

/** How long a module that exports nothing may take until its app listens. */
const listenMs = 5000

type Method = (...values: ReadonlyArray<unknown>) => unknown

const isObject = (value: unknown): value is object =>
  (typeof value === "object" && value !== null) || typeof value === "function"

const fieldOf = (owner: unknown, name: string): unknown => isObject(owner) ? Reflect.get(owner, name) : undefined

const isFunction = (value: unknown): value is Method => typeof value === "function"

/** What is left of `module.exports` when nothing was exported. */
const isEmpty = (exported: unknown): boolean =>
  isObject(exported) && Object.getPrototypeOf(exported) === Object.prototype && Reflect.ownKeys(exported).length === 0

/** The default export; of a module that was compiled to CommonJS it is one level deeper, and a promise of one counts. */
const defaultOf = async (module: unknown): Promise<{ readonly exported: unknown }> => {
  const found = fieldOf(module, "default")
  if (isEmpty(found)) return { exported: undefined }
  const exported = fieldOf(found, "__esModule") === true ? fieldOf(found, "default") ?? found : found
  // The routers of itty-router have a method of every name, also `then`.
  return { exported: isFunction(fieldOf(exported, "fetch")) ? exported : await exported }
}

/** Express and Connect apps are listeners with methods of their own. */
const isListener = (exported: Method, { bundlePath }: Control.StartHead): boolean => {
  if (isFunction(fieldOf(exported, "handle")) && isFunction(fieldOf(exported, "use"))) return true
  return exported.length >= 2 &&
    HandlerSignature.isListener(Function.prototype.toString.call(exported), () => readFileSync(bundlePath, "latin1"))
}

/** The handler of a module. Rejects with `NoHandler`, or with what its app throws while it gets ready. */
export const find = async (module: unknown, about: Control.StartHead): Promise<Handler.Handler> => {
  const { exported } = await defaultOf(module)
  const handler = fetchOf(exported, about) ?? routesOf(module) ?? await eventsOf(module, exported, about)
  if (handler !== undefined) {
    ListenInterceptor.release()
    return handler
  }
  const isSilent = exported === undefined && isObject(module) && Object.keys(module).every((name) => name === "default")
  const app = isObject(exported)
    ? exported
    : middlewareOf(module, about) ?? await ListenInterceptor.first(isSilent ? listenMs : 0)
  const listener = app === undefined ? undefined : await (await import("./adapters/Listener.ts")).find(app)
  if (listener === undefined) throw new NoHandler(`it has no handler: ${foundOf(module, exported)}. ${remedy}`)
  return listener
}

const fetchOf = (exported: unknown, about: Control.StartHead): Handler.Handler | undefined => {
  const { env } = about
  if (isFunction(exported) && !isListener(exported, about)) {
    return Handler.fetchStyle((request, context) => exported(request, env, context))
  }
  const fetch = fieldOf(exported, "fetch")
  return isFunction(fetch)
    ? Handler.fetchStyle((request, context) => fetch.call(exported, request, env, context))
    : undefined
}

/** `export const { handler, dispose } = HttpRouter.toWebHandler(...)`, as Effect writes it. */
const routesOf = (module: unknown): Handler.Handler | undefined => {
  const handler = fieldOf(module, "handler")
  return isFunction(handler) && isFunction(fieldOf(module, "dispose"))
    ? Handler.fetchStyle((request) => handler(request))
    : undefined
}

/** `export const handler = (req, res, next) => ...`, as Astro and SvelteKit build it for Node. */
const middlewareOf = (module: unknown, about: Control.StartHead): object | undefined => {
  const handler = fieldOf(module, "handler")
  return isFunction(handler) && isListener(handler, about) ? handler : undefined
}

/** A handler of AWS Lambda, from a module of either kind; apps of polka have a `handler` too. */
const eventsOf = async (
  module: unknown,
  exported: unknown,
  about: Control.StartHead
): Promise<Handler.Handler | undefined> => {
  const own = isFunction(fieldOf(exported, "listen")) ? undefined : fieldOf(exported, "handler")
  const handler = fieldOf(module, "handler") ?? own
  if (middlewareOf(module, about) !== undefined) return undefined
  return isFunction(handler) ? (await import("./adapters/Lambda.ts")).make(handler, about) : undefined
}

const foundOf = (module: unknown, exported: unknown): string => {
  if (exported !== undefined) {
    const names = isObject(exported) ? Object.keys(exported).slice(0, 5) : []
    const kind = exported === null ? "null" : Array.isArray(exported) ? "an array" : `${typeof exported}`
    return `its default export is ${kind}${names.length === 0 ? "" : ` with ${names.join(", ")}`}`
  }
  const names = isObject(module) ? Object.keys(module).filter((name) => name !== "default").slice(0, 5) : []
  return names.length === 0 ? "it exports nothing" : `it exports ${names.join(", ")}, and no default`
}

const remedy =
  "Export as default a function that takes a Request and returns a Response, an object with such a fetch, or an "
  + "app of node:http, express, koa or fastify; or a handler of AWS Lambda as `handler`."
