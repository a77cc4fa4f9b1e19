// A workflow whose only step hangs in its first attempt. Each attempt records its node and its time.
import { WorkflowEntrypoint } from "shoal/workflows"

export class Hang extends WorkflowEntrypoint {
  async run({ instanceId: id, payload: { path } }, step) {
    await step.do("hang", async () => {
      const at = Date.now()
      const node = (await fetch(process.env.SHOAL_SERVER + path)).headers.get("x-shoal-node")
      const attempts = [...await this.env.FLOWS.get(id, "json") ?? [], { at, node }]
      await this.env.FLOWS.put(id, JSON.stringify(attempts))
      if (attempts.length === 1) await new Promise(() => {})
    })
  }
}

export default {
  async fetch(request, env) {
    if (request.method === "GET") return new Response()
    const { action, id, path } = await request.json()
    if (action === "exit") process.exit(1)
    if (action === "start") await env.STEPS.create({ id, params: { path } })
    return Response.json(await env.FLOWS.get(id, "json") ?? [])
  }
}
