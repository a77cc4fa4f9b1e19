/** Sends scheduled runs to a function's `scheduled` export, with the arguments that Cloudflare Workers passes. */
import * as HeaderBlock from "../../../platform/functions/protocol/HeaderBlock.ts"
import * as ScheduledCall from "../../../platform/functions/protocol/ScheduledCall.ts"
import type * as Control from "../channel/Control.ts"
import type { Call } from "./Call.ts"
import * as Handler from "./Handler.ts"

export type Scheduled = (controller: object, env: object, context: object) => unknown

/** Returns an object's `scheduled` method. */
export const of = (owner: unknown): Scheduled | undefined => {
  if (typeof owner !== "function" && (typeof owner !== "object" || owner === null)) return undefined
  // `in` excludes proxies, such as itty-router's, that return a function for every name.
  return "scheduled" in owner && typeof owner.scheduled === "function" ? owner.scheduled.bind(owner) : undefined
}

const headerOf = ({ head }: Call, name: string): string | undefined => HeaderBlock.get(head.headers, name)

/** Runs `scheduled` and waits for its `waitUntil` tasks, so that the run fails if one of them does. */
const run = async (scheduled: Scheduled, call: Call, env: object): Promise<Response> => {
  const tasks: Array<Promise<unknown>> = []
  let mayRetry = true
  const controller = {
    type: "scheduled",
    cron: headerOf(call, ScheduledCall.cronHeader),
    scheduledTime: Date.parse(headerOf(call, ScheduledCall.timeHeader) ?? ""),
    noRetry: (): void => {
      mayRetry = false
    }
  }
  const waitUntil = (work: unknown): void => {
    const task = Promise.resolve(work)
    tasks.push(task)
    call.context.waitUntil(task.catch(() => {}))
  }
  const context = new Proxy(call.context, {
    get: (target, name) => name === "waitUntil" ? waitUntil : Reflect.get(target, name)
  })
  try {
    await scheduled(controller, env, context)
    while (tasks.length > 0) await Promise.all(tasks.splice(0))
    return new Response(null, { status: 204 })
  } catch (error) {
    if (mayRetry) throw error
    console.error(error)
    // Jobs are not retried after a 4xx status.
    return new Response("the scheduled handler failed after calling noRetry()", { status: 422 })
  }
}

/** The HTTP handler of a function that exports only `scheduled`. */
export const notFound: Handler.Handler = Handler.fetchStyle(() =>
  new Response("This function only runs on a schedule.\n", { status: 404 })
)

/** Sends scheduled runs to `scheduled` and all other calls to `handler`. `scheduled` is a promise if the module is
 * still loading. If it resolves to undefined, `handler` also receives the scheduled runs. */
export const route = (
  scheduled: Scheduled | Promise<Scheduled | undefined>,
  handler: Handler.Handler,
  { env }: Control.StartHead
): Handler.Handler => {
  const onRun: Handler.Handler = async (call) => {
    const found = await scheduled
    return found === undefined ? handler(call) : Handler.fetchStyle(() => run(found, call, env))(call)
  }
  return (call) => headerOf(call, ScheduledCall.timeHeader) === undefined ? handler(call) : onRun(call)
}
