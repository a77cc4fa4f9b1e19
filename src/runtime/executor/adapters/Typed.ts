/** Runs a detected handler with the adapter of the type that it would declare, so that both behave alike. */
import type * as Adapter from "../../../sdk/router/Adapter.ts"
import * as EventAdapters from "../../../sdk/router/EventAdapters.ts"
import * as NodeAdapters from "../../../sdk/router/NodeAdapters.ts"
import type * as Control from "../channel/Control.ts"
import * as Bindings from "../guest/Bindings.ts"
import * as Handler from "../guest/Handler.ts"

const types = {
  lambda: { adapter: EventAdapters.lambda, awaits: "the handler's promise or callback" },
  vercel: { adapter: NodeAdapters.vercel, awaits: "response.end()" }
}

export type Type = keyof typeof types

export const make = async (
  type: Type,
  exported: Adapter.Method,
  about: Control.StartHead
): Promise<Handler.Handler | undefined> => {
  const { adapter, awaits } = types[type]
  const route = { path: "/*", file: about.name, export: "handler" }
  const handler = await adapter({ route, module: { handler: exported }, server: async () => undefined })
  if (handler === undefined) return undefined
  if (handler.isSerial === true) Handler.traits().isSerial = true

  const shared = {
    env: Bindings.envOf(about),
    about: { name: about.name, memoryMb: about.memoryMb },
    params: {},
    rawParams: {},
    addedQuery: "",
    run: undefined,
    stage: undefined,
    serveFile: async () => new Response(null, { status: 404 })
  }
  return (call) => {
    call.awaits = awaits
    const { promise, reject, resolve } = Promise.withResolvers<unknown>()
    // As on AWS, an unhandled rejection fails the call. Otherwise, its callback might never run.
    if (type === "lambda") call.onLost = reject
    return Handler.fetchStyle((request, context) => {
      handler({ ...shared, request, context, url: new URL(request.url) }).then(resolve, reject)
      return promise
    })(call)
  }
}
