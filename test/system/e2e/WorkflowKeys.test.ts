/** An operator goes from an order's ID to its execution, and from there to its exception. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { root } from "../../../src/build/docs/Repository.ts"
import type * as WorkflowSchemas from "../../../src/platform/api/WorkflowSchemas.ts"
import * as Site from "./Site.ts"

const effect = `import { Effect, Layer, Schema } from "effect"
  import { HttpRouter, HttpServerRequest, HttpServerResponse } from "effect/http"
  import { Workflow } from "effect/workflow"
  import * as Functions from ${JSON.stringify(Path.join(root, "src/sdk/Functions.ts"))}

  const Order = Workflow.make("Order", { payload: { id: Schema.String }, idempotencyKey: ({ id }) => id })
    .annotate(Workflow.SuspendOnFailure, true)
  const place = HttpRouter.add("POST", "/", Effect.gen(function*() {
    const id = yield* (yield* HttpServerRequest.HttpServerRequest).json
    return HttpServerResponse.jsonUnsafe(yield* Order.execute({ id }, { discard: true }))
  }))
  const order = Order.toLayer(({ id }) => Effect.die(new Error("no stock for " + id)))
  export default Functions.run(Layer.provideMerge(Layer.merge(order, place), Functions.layerWorkflows("FLOWS")))`

const plain = `export class Bill { async run({ instanceId }) { throw new Error("no card for " + instanceId) } }
  export class Mail { run(_, step) { return step.sleep("wait", "1 day") } }
  export default {
    async fetch(request, { BILL, MAIL }) {
      const id = await request.json()
      return Response.json([await BILL.create({ id }), await MAIL.create({ id })])
    }
  }`

const odd = "../a b?\u001b[2J"
const ids = new Map<string, string>()

let site: Site.Site
const node = () => site.cluster.node("n1")
const list = (query: string) => node().json<ReadonlyArray<WorkflowSchemas.Execution>>(`/system/executions?${query}`)
const show = async (...args: ReadonlyArray<string>): Promise<WorkflowSchemas.Detail> =>
  JSON.parse(await site.run("workflows", "show", "--json", ...args))
const post = async (name: string, id: string): Promise<string> => {
  const { body, status } = await node().call(`/function/${name}`, { method: "POST", body: JSON.stringify(id) })
  expect(status, body).toBe(200)
  return JSON.parse(body)
}

beforeAll(async () => {
  site = await Site.start(1)
  const folder = site.write("shop", {
    "shoal.json": JSON.stringify({ name: "shop", functions: ["orders", "billing"] }),
    "orders/function.json": JSON.stringify({ kv: ["FLOWS"] }),
    "orders/index.js": effect,
    "billing/function.json": JSON.stringify({ workflows: { BILL: { class: "Bill" }, MAIL: { class: "Mail" } } }),
    "billing/index.js": plain
  })
  Fs.symlinkSync(Path.join(root, "node_modules"), Path.join(folder, "node_modules"))
  await site.run("deploy", folder)
})
afterAll(() => site?.cluster.stop())

it("lists each execution's key", async () => {
  await Promise.all(["order-1", "order-2", odd].map(async (key) => ids.set(key, await post("orders", key))))
  await post("billing", "order-1")
  await expect.poll(async () => (await list("")).map(({ state }) => state))
    .toEqual(["waiting", "failed", "suspended", "suspended", "suspended"])
  expect(await site.run("workflows", "list")).toContain("../a b?\uFFFD[2J")
})

it("lists the executions with a key, across functions and APIs", async () => {
  const workflowsOf = async (query: string) => (await list(query)).map(({ key, workflow }) => `${workflow} ${key}`)
  expect(await workflowsOf("key=order-1")).toEqual(["Bill order-1", "Mail order-1", "Order order-1"])
  expect(await workflowsOf("key=order-1&function=billing&state=failed")).toEqual(["Bill order-1"])
  expect(await workflowsOf("key=order")).toEqual([])

  const table = await site.run("workflows", "list", "--execution-key=order-2")
  expect(table.split("\n").slice(1)).toEqual([expect.stringMatching(`^${ids.get("order-2")} +order-2 +orders +Order `)])
})

it("hides another function's executions from a limited token", async () => {
  const { token } = JSON.parse(await site.run("token", "create", "orders", "--function=orders", "--json"))
  const headers = { authorization: `Bearer ${token}` }
  const response = await fetch(`${node().http}/system/executions?key=order-1`, { headers })
  expect(await response.json()).toMatchObject([{ function: "orders" }])
})

it.each([
  [["order-2"], "Error: no stock for order-2"],
  [["order-1", "--workflow=Bill"], "Error: no card for order-1"]
])("leads from %j to its exception", async (args, exception) => {
  const shown = await site.run("workflows", "show", ...args)
  expect(shown).toMatch(/^key +order-\d$[^]*^error +defect: Error$/m)
  const [, callId = ""] = /^logs +shoal logs --call (\S+)$/m.exec(shown) ?? []
  await expect.poll(() => site.run("logs", "--call", callId)).toContain(exception)
})

it("stops at a key or an ID that is ambiguous or unknown", async () => {
  const { code, stderr } = await site.attempt(["workflows", "cancel", "order-1"])
  expect(code).toBe(1)
  expect(stderr).toContain("order-1 --function billing --workflow Mail (waiting)")
  expect(stderr).toContain(`${ids.get("order-1")} --function orders --workflow Order (suspended)`)
  expect((await node().call("/system/executions/order-1?function=billing")).body).toContain("Bill of billing, Mail of")
  expect((await site.attempt(["workflows", "cancel", "order"])).stderr).toContain(`has the ID or key "order"`)
  expect((await list("key=order-1")).map(({ state }) => state)).toEqual(["failed", "waiting", "suspended"])
})

it("prefers an ID to another execution's key", async () => {
  const id = ids.get("order-2") ?? ""
  await post("orders", id)
  expect(await show(id)).toMatchObject({ id, key: "order-2" })
})

it("resumes, retries and cancels by key", async () => {
  expect(await site.run("workflows", "resume", "order-2")).toBe(`resumed ${ids.get("order-2")}`)
  expect(await site.run("workflows", "retry", "order-1", "--workflow=Bill")).toBe("retrying order-1")
  expect(await site.run("workflows", "cancel", "--force", odd)).toBe(`cancelled ${ids.get(odd)}`)
  await site.run("workflows", "cancel", "order-1", "--workflow=Mail")
  await expect.poll(async () => (await list("key=order-1&state=cancelled")).map((_) => _.workflow)).toEqual(["Mail"])
})
