/** The platform's protection of workflow executions, on real nodes. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { root } from "../../../src/build/docs/Repository.ts"
import * as Site from "./Site.ts"

/** The JSON of the payload is just under 256 KiB, and doubles inside a job's body. */
const quotes = 131_000

const toCode = ({ binding = "FLOWS", order = "order" } = {}): string => `
import { Effect, Layer, Schema, Stream } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
import { DurableClock, DurableDeferred, Workflow } from "effect/workflow"
import { Functions, KvNamespace } from ${JSON.stringify(Path.join(root, "src/index.ts"))}

const Order = Workflow.make("Order", { payload: {}, idempotencyKey: () => "only" })
const Paid = DurableDeferred.make("Paid")
const order = Order.toLayer(() => DurableDeferred.raceAll({
  name: "payment",
  success: Schema.Void,
  error: Schema.Never,
  effects: [DurableDeferred.await(Paid), DurableClock.sleep({ name: "deadline", duration: "1 day" })]
}))
const lateOrder = Layer.effectDiscard(Effect.forkScoped(Effect.delay(Layer.launch(order), "1500 millis")))

const echoing = (name: string) =>
  Workflow.make(name, { payload: { text: Schema.String }, success: Schema.String, idempotencyKey: () => "only" })
const Parent = echoing("Parent")
const Child = echoing("Child")
const parent = Parent.toLayer((payload) => Child.execute(payload))
const child = Child.toLayer(({ text }) => Effect.as(DurableClock.sleep({ name: "nap", duration: "1100 millis" }), text))

const watch = Effect.gen(function*() {
  const watcher = KvNamespace.make("WORK", Schema.String).watch("key")
  let refusal
  for (let count = 1; count <= 100_001 && refusal === undefined; count++) {
    yield* Effect.forkChild(Effect.catch(Stream.runDrain(watcher), ({ code }) => Effect.sync(() => refusal = code)))
    if (count % 500 === 0) yield* Effect.sleep(10)
  }
  return refusal
})

const route = (path, effect) => HttpRouter.add("POST", path, Effect.map(effect, (value) => HttpServerResponse.text(String(value))))
const routes = Layer.mergeAll(
  route("/place", Order.execute({}, { discard: true })),
  route("/pay", Effect.flatMap(
    DurableDeferred.tokenFromPayload(Paid, { workflow: Order, payload: {} }),
    (token) => DurableDeferred.succeed(Paid, { token, value: undefined })
  )),
  route("/echo", Effect.suspend(() => Effect.map(Parent.execute({ text: '"'.repeat(${quotes}) }), (text) => text.length))),
  route("/watch", watch)
)
export default Functions.run(
  Layer.mergeAll(${order}, parent, child, routes).pipe(Layer.provideMerge(Functions.layerWorkflows("${binding}")))
)`

let site: Site.Site
beforeAll(async () => void (site = await Site.start(2)))
afterAll(() => site?.cluster.stop())

const write = (code: string, settings: object = {}): Record<"alone" | "project", string> => {
  const project = site.write("shop", {
    "shoal.json": JSON.stringify({ name: "shop", functions: ["orders"] }),
    "orders/function.json": JSON.stringify({
      kv: ["FLOWS", "WORK"],
      limits: { bodyBytes: 1024 },
      singleInstance: true,
      ...settings
    }),
    "orders/index.ts": code
  })
  const modules = Path.join(project, "node_modules")
  if (!Fs.existsSync(modules)) Fs.symlinkSync(Path.join(root, "node_modules"), modules)
  return { project, alone: Path.join(project, "orders") }
}

const node = () => site.cluster.node("n1")
const post = (path: string, body = "") => node().call(`/function/orders${path}`, { method: "POST", body })
const readVersion = async () => (await node().json<{ readonly version: string }>("/system/functions/orders")).version
const expectOrder = (state: string) =>
  expect.poll(() => node().json("/system/executions?workflow=Order")).toMatchObject([{ state }])

const expectStopped = async (args: ReadonlyArray<string>, cause: string) => {
  const before = await readVersion()
  const { code, stderr } = await site.attempt(args)
  expect(stderr).toMatch(new RegExp(`1 unfinished workflow execution of orders .*${cause}.*--start-empty`, "s"))
  expect([code, await readVersion()]).toEqual([1, before])
}

const lacking = toCode({ order: "Layer.empty" })
const missing = "does not run Order in the namespace orders/FLOWS"

it("carries the largest payload and result past a low --body, which still limits visitors", async () => {
  await site.run("deploy", write(lacking).project)
  await expect.poll(async () => (await post("/echo", "x".repeat(2000))).status).toBe(413)
  expect((await post("/echo")).body).toBe(String(quotes))

  // The node without the instance forwards its job.
  for (const each of site.cluster.alive) {
    const event = { method: "POST", body: "x".repeat(2000) }
    const { callId } = JSON.parse((await each.call("/async-function/orders/.shoal/jobs/.workflow", event)).body)
    await expect.poll(() => each.json(`/system/jobs/${callId}`)).toMatchObject({ state: "succeeded", attempts: 1 })
  }

  const enqueue = (path: string) =>
    node().call(`/async-function/orders${path}`, { method: "POST", body: "x".repeat(2000) })
  expect([(await enqueue("/echo")).status, (await post("/.shoal/jobs/.workflow", "x".repeat(2000))).status])
    .toEqual([413, 413])
})

it("refuses watchers before they exhaust the default memory", async () => {
  expect(await post("/watch")).toMatchObject({ status: 200, body: "overloaded" })
})

it("neither lists nor cancels a timer's job", async () => {
  await site.run("deploy", write(toCode()).project)
  await expect.poll(async () => (await post("/place")).status).toBe(200)
  await expectOrder("waiting")

  for (const each of site.cluster.alive) {
    expect([await each.json("/system/jobs"), await each.json("/system/queues")]).toEqual([[], []])
  }
  expect(await site.run("jobs", "cancel", "orders", "--all")).toContain("cancelled 0 waiting jobs")
  await expect.poll(() => node().json("/system/queues?workflows=true")).toMatchObject([{ waiting: 1, cancelled: 0 }])
})

it("stops a function's deploy, update or rollback that would strand an execution", async () => {
  await expectStopped(
    ["deploy", write(toCode({ binding: "WORK" }), { kv: ["WORK"] }).alone],
    "no longer bind orders/FLOWS"
  )
  await expectStopped(["deploy", write(toCode({ binding: "WORK" })).alone], missing)
  await expectStopped(["deploy", write(lacking, { singleInstance: false }).alone, "--share=10%"], missing)
  await expectStopped(["update", "orders", "--reset=kv"], "no longer bind")
  await expectStopped(["rollback", "orders"], missing)
  await expectStopped(["remove", "orders", "--cancel-jobs"], "the function is removed")
})

it("stops a project's deploy, rollback or removal in the same way", async () => {
  await expectStopped(["deploy", write(toCode({ binding: "WORK" })).project], missing)
  await expectStopped(["rollback", "--project=shop"], missing)
  await expectStopped(["remove", "--project=shop"], "the function is removed")
})

it("deploys a version whose record arrives after its start", async () => {
  const before = await readVersion()
  await site.run("deploy", write(toCode({ order: "lateOrder" })).alone)
  expect(await readVersion()).not.toBe(before)
})

it("asks only once for a loss", async () => {
  await site.run("deploy", write(toCode({ binding: "WORK" })).alone, "--start-empty")
  await site.run("update", "orders", "--env=MODE=next")
  await site.run("deploy", write(toCode()).alone)
})

it("finishes the execution, whose engine cancels its timer", async () => {
  await site.run("rollback", "orders", "--start-empty")
  await site.run("deploy", write(toCode()).alone)
  await post("/pay")
  await expectOrder("succeeded")
  await expect.poll(() => node().json("/system/queues?workflows=true")).toMatchObject([{ waiting: 0, cancelled: 1 }])
})

it("does not let a token cancel a workflow's job by its ID", async () => {
  const options = { method: "POST", body: "{}", headers: { "x-shoal-delay": "1d" } }
  const { callId } = JSON.parse((await node().call("/async-function/orders/.shoal/jobs/.workflow", options)).body)
  expect(await node().call(`/async-function/orders/${callId}`, { method: "DELETE" }))
    .toMatchObject({ status: 403, body: expect.stringContaining("shoal workflows cancel") })
  expect((await site.attempt(["jobs", "cancel", callId])).stderr).toContain("belongs to a workflow execution")
  expect(await node().json(`/system/jobs/${callId}`)).toMatchObject({ state: "waiting" })
})

it("removes a function whose executions have finished", async () => {
  expect(await site.run("remove", "orders")).toContain("removed orders")
})
