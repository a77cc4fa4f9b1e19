/** Calls Google's functions, with the project's Functions Framework or without it. */
import * as Adapter from "./Adapter.ts"
import * as ExpressSubset from "./ExpressSubset.ts"
import { listenerOf, messageOf } from "./NodeAdapters.ts"
import * as NodeBridge from "./NodeBridge.ts"

/** The framework's module that creates a server without a port, and its main module unless it is older than 2.1. */
type Framework = readonly [testing: unknown, main?: unknown]

export const google = (load: () => Promise<Framework>): Adapter.Adapter => async ({ module, route }) => {
  const [testing, main] = await load()
  const invoke = (owner: unknown, name: string, ...values: ReadonlyArray<unknown>): unknown => {
    const method = Adapter.exportOf(owner, name)
    return Adapter.isFunction(method) ? method(...values) : undefined
  }
  const exported = Adapter.exportOf(module, route.export ?? "default")
  const isRegistered = route.export !== undefined && invoke(testing, "getFunction", route.export) !== undefined
  if (!isRegistered && !Adapter.isFunction(exported)) return undefined
  const name = isRegistered ? route.export : `f-${crypto.randomUUID()}`
  if (!isRegistered) invoke(main, "http", name, exported)
  const type = Adapter.fieldOf(Adapter.exportOf(testing, "SignatureType"), "HTTP") ?? "http"
  const server = main === undefined
    ? invoke(testing, "getServer", exported, type)
    : invoke(testing, "getTestServer", name)
  const listener = await listenerOf(server)
  return listener && ((call) => NodeBridge.send(call, messageOf(call, Adapter.pathWithin(route, call.url)), listener))
}

/** Calls a Google function without the framework. */
export const googleBuiltIn: Adapter.Adapter = ({ module, route }) => {
  const handler = Adapter.exportOf(module, route.export ?? "default")
  if (!Adapter.isFunction(handler)) return undefined
  // An app brings its own helpers.
  const isApp = Adapter.methodOf(handler, "listen") !== undefined
  return async (call) => {
    const fields = ExpressSubset.bodyFields(call, await Adapter.bodyOf(call.request))
    if (fields === undefined) return new Response("Invalid JSON\n", { status: 400 })
    const message = { ...messageOf(call, Adapter.pathWithin(route, call.url)), body: null }
    return NodeBridge.send(call, message, async (request, response) => {
      // As under the framework, the stream has ended before the function runs.
      await process.getBuiltinModule("node:stream/promises").finished(request.resume())
      const length = call.request.headers.get("content-length")
      if (length !== null) request.headers["content-length"] = length
      Object.assign(request, fields, isApp ? {} : ExpressSubset.requestHelpers(call, request))
      return handler(request, Object.assign(response, isApp ? {} : ExpressSubset.responseHelpers(response)))
    })
  }
}
