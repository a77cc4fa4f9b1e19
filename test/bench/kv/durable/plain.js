// The workload of `workflow.js`, with the plain API.
import { WorkflowEntrypoint } from "shoal/workflows"

// The API cannot wait for a result. With a single instance, a caller can begin to poll after the last step.
const waiting = new Map()

export class Steps extends WorkflowEntrypoint {
  async run({ payload: { bytes, id, steps } }, step) {
    for (let at = 0; at < steps; at++) await step.do(`step ${at}`, async () => "x".repeat(bytes))
    waiting.get(id)?.()
    return steps
  }
}

export default {
  async fetch(request, env) {
    const params = await request.json()
    const { promise, resolve } = Promise.withResolvers()
    waiting.set(params.id, resolve)
    const instance = await env.STEPS.create({ id: params.id, params })
    await promise
    waiting.delete(params.id)

    while (true) {
      await new Promise((resolve) => setTimeout(resolve, 10))
      const { error, output, status } = await instance.status()
      if (status === "complete" || status === "errored") return Response.json(error ?? output)
    }
  }
}
