/** The services that a function gets unless it provides its own.
 *
 * Invariant: they enter only as the outermost context of the function's layer and of its calls, never through
 * `Layer.provide`. A service that Effect reads from a client's caller, such as `Fetch` or the tracer, must not be a
 * default, because the caller's context overrides the one that the client was built with. */
import * as Context from "effect/Context"
import type * as RouterLink from "../../contract/protocol/RouterLink.ts"
import { DefaultServer } from "../DefaultServer.ts"
import * as Enqueue from "../Enqueue.ts"
import * as Binding from "../kv/Binding.ts"
import * as OwnDatabase from "../sql/OwnDatabase.ts"
import * as Files from "./Files.ts"
import { Platform } from "./Platform.ts"
import * as Reporting from "./Reporting.ts"

export type Services = Files.Services | Platform

const Defaults = Context.Reference<Context.Context<never>>("shoal/functions/Defaults", { defaultValue: Context.empty })

export const make = (instance: RouterLink.Instance | undefined): Context.Context<Services> => {
  const server = Enqueue.own.server() ?? DefaultServer.defaultValue()
  const queue = Enqueue.connect({ ...Enqueue.own, server: () => server })
  // `Kv.open` imports Node.js modules, which would keep `Functions.client` out of browsers.
  const kv = (name: string) => Binding.findOwn(name) ?? Binding.unbound(name)
  const defaults = Reporting.services.pipe(
    Context.merge(Files.make()),
    Context.merge(Context.isContext(instance?.services) ? instance.services : Context.empty()),
    Context.add(Platform, { name: instance?.name, server, kv, sql: OwnDatabase.open, ...queue })
  )
  return Context.add(defaults, Defaults, defaults)
}

/** Removes the defaults from a context, so that merging it cannot undo a replacement in another. */
export const omit = <R>(context: Context.Context<R>): Context.Context<R> => {
  const defaults = Context.get(context, Defaults).mapUnsafe
  return Context.makeUnsafe(
    new Map([...context.mapUnsafe].filter(([key, value]) => !defaults.has(key) || defaults.get(key) !== value))
  )
}
