/** Sends scheduled runs to a function's `scheduled` export, with the arguments that Cloudflare Workers passes. */
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as ScheduledCall from "../../../contract/protocol/ScheduledCall.ts"
import * as ScheduledRun from "../../../contract/ScheduledRun.ts"
import type * as Control from "../channel/Control.ts"
import * as Bindings from "./Bindings.ts"
import type { Call } from "./Call.ts"
import * as Handler from "./Handler.ts"

export type Scheduled = ScheduledRun.Scheduled

/** Returns an object's `scheduled` method. */
export const of = (owner: unknown): Scheduled | undefined => {
  if (typeof owner !== "function" && (typeof owner !== "object" || owner === null)) return undefined
  // `in` excludes proxies, such as itty-router's, that return a function for every name.
  return "scheduled" in owner && typeof owner.scheduled === "function" ? owner.scheduled.bind(owner) : undefined
}

const headerOf = ({ head }: Call, name: string): string | undefined => HeaderBlock.get(head.headers, name)

const run = (scheduled: Scheduled, call: Call, env: object): Promise<Response> =>
  ScheduledRun.run(scheduled, {
    cron: headerOf(call, ScheduledCall.cronHeader),
    time: headerOf(call, ScheduledCall.timeHeader),
    env,
    context: call.context
  })

/** The HTTP handler of a function that exports only `scheduled`. */
export const notFound: Handler.Handler = Handler.fetchStyle(() =>
  new Response("This function only runs on a schedule.\n", { status: 404 })
)

/** Sends scheduled runs to `scheduled` and all other calls to `handler`. `scheduled` is a promise if the module is
 * still loading. If it resolves to undefined, `handler` also receives the scheduled runs. */
export const route = (
  scheduled: Scheduled | Promise<Scheduled | undefined>,
  handler: Handler.Handler,
  about: Control.StartHead
): Handler.Handler => {
  const onRun: Handler.Handler = async (call) => {
    const found = await scheduled
    return found === undefined ? handler(call) : Handler.fetchStyle(() => run(found, call, Bindings.envOf(about)))(call)
  }
  return (call) => headerOf(call, ScheduledCall.timeHeader) === undefined ? handler(call) : onRun(call)
}
