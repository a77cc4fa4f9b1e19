import { type Workflow, WorkflowEntrypoint, type WorkflowEvent, type WorkflowStep } from "shoal/workflows"

export class Order extends WorkflowEntrypoint {
  async run({ instanceId: id }: WorkflowEvent, step: WorkflowStep) {
    // A step's result is recorded, so a replay skips it. Put your own calls here.
    await step.do("charge", () => console.log(`charge ${id}`), { rollback: () => console.log(`refund ${id}`) })
    await step.waitForEvent("parcel", { type: "shipped", timeout: "30 days" })
    await step.sleep("delivery", "7 days")
    await step.do("survey", () => console.log(`survey ${id}`))
  }
}

export default {
  async fetch(request: Request, env: { ORDERS: Workflow }) {
    const [, action, id = ""] = new URL(request.url).pathname.split("/")
    const order = action === "place" ? await env.ORDERS.create({ id }) : await env.ORDERS.get(id)
    if (action === "ship") await order.sendEvent({ type: "shipped" })
    return Response.json(await order.status())
  }
}
