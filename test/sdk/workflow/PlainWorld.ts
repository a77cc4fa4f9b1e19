/** Runs a plain workflow as a function in virtual time, beside another function that binds it. */
import type { Transactional } from "../../../src/sdk/kv/Namespace.ts"
import * as Workflows from "../../../src/sdk/workflow/plain/Workflows.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"

export interface Env {
  readonly FLOW: Workflows.Workflow
  readonly DB: Transactional
  readonly OTHER: Transactional
}

export type Body = (
  step: Workflows.WorkflowStep,
  context: Workflows.WorkflowEvent & { readonly mark: <A = void>(text: string, result?: A) => A }
) => Promise<unknown>

export const pause = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms))

export const start = async (body: Body, declared: { readonly store?: string } = {}, settings: object = {}) => {
  const marks: Array<string> = []
  const calls: Array<(env: Env) => Promise<unknown>> = []
  const mark = <A>(text: string, result?: A): A => {
    marks.push(text)
    return result as A
  }
  class Flow extends Workflows.WorkflowEntrypoint {
    run(event: Workflows.WorkflowEvent, step: Workflows.WorkflowStep) {
      return body(step, { ...event, mark })
    }
  }
  const fetch = async (_: Request, env: Env) => Response.json(await calls.shift()?.(env).then(() => true, () => false))
  const functions = await TestFunctions.start(
    {
      app: {
        handler: { Flow, default: { fetch } },
        kv: ["DB", "OTHER"],
        workflows: { FLOW: { class: "Flow", ...declared } },
        ...settings
      },
      other: { handler: { fetch }, workflows: { FLOW: { class: "Flow", function: "app" } } }
    },
    { silent: true }
  )

  /** Runs code in a call of a function. */
  const call = async <A>(run: (env: Env) => Promise<A>, name = "app"): Promise<A> => {
    const { promise, resolve } = Promise.withResolvers<[Promise<A>]>()
    calls.push((env) => {
      const result = run(env)
      resolve([result])
      return result
    })
    await functions.fetch(name)
    return (await promise)[0]
  }
  const use = <A>(run: (instance: Workflows.WorkflowInstance) => Promise<A>) =>
    call(async (env) => run(await env.FLOW.get("a")))
  return {
    ...functions,
    marks,
    call,
    use,
    create: (id = "a", params?: unknown) => call((env) => env.FLOW.create({ id, params })),
    status: () => use((instance) => instance.status())
  }
}
