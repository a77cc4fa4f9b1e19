/** Runs a `scheduled` export, with the arguments that Cloudflare Workers passes. */
import * as JobHeaders from "./protocol/JobHeaders.ts"

export type Scheduled = (controller: object, env: object, context: object) => unknown

export interface Run {
  readonly cron: string | undefined
  /** In ISO 8601 format. */
  readonly time: string | undefined
  readonly env: object
  readonly context: { readonly waitUntil: (work: Promise<unknown>) => void }
}

/** Waits for the handler and its `waitUntil` tasks, so that the run fails if one of them does. */
export const run = async (scheduled: Scheduled, { context, cron, env, time = "" }: Run): Promise<Response> => {
  const tasks: Array<Promise<unknown>> = []
  let mayRetry = true
  const noRetry = (): void => void (mayRetry = false)
  const waitUntil = (work: unknown): void => {
    const task = Promise.resolve(work)
    tasks.push(task)
    context.waitUntil(task.catch(() => {}))
  }
  // The context's own members may be getters.
  const own = new Proxy(context, {
    get: (target, name) => name === "waitUntil" ? waitUntil : Reflect.get(target, name)
  })
  try {
    await scheduled({ type: "scheduled", cron, scheduledTime: Date.parse(time), noRetry, waitUntil }, env, own)
    while (tasks.length > 0) await Promise.all(tasks.splice(0))
    return new Response(null, { status: 204 })
  } catch (error) {
    if (mayRetry) throw error
    console.error(error)
    // Jobs are not retried after a 4xx status.
    return new Response("the scheduled handler failed after calling noRetry()", {
      status: 422,
      headers: { [JobHeaders.exception]: JobHeaders.encodeException(error) }
    })
  }
}
