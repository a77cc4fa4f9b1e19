/** The call that a failed execution or step names has logged its exception. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { Activity, Workflow } from "effect/workflow"
import { Executions } from "../../../src/sdk/workflow/Executions.ts"
import * as History from "../../../src/sdk/workflow/History.ts"
import * as Overview from "../../../src/sdk/workflow/Overview.ts"
import { NonRetryableError } from "../../../src/sdk/workflow/plain/Workflows.ts"
import * as PlainWorld from "./PlainWorld.ts"
import { Order, order, sleep } from "./Shop.ts"
import { day, declare, isSupported, play, Recorder, start, type World } from "./World.ts"

const Child = declare("Child")
const Fragile = declare("Fragile").annotate(Workflow.SuspendOnFailure, true)
const fragile = Fragile.execute({ id: "a" }, { discard: true })
const huge = "x".repeat(300_000)

/** Describes the execution with the key `a`, with the logs in place of each call's ID. */
const trace = async ({ executions, logs }: Pick<World, "executions" | "logs">, workflow: string) => {
  const [listed] = (await Overview.find(executions, "a", { workflow, limit: 1 })).items
  const detail = listed && await Overview.describe(executions, listed)
  const logsOf = (callId: string | undefined) => callId && logs({ callId }).map(({ text }) => text).join("\n")
  const failed = detail?.steps.filter(({ error }) => error !== undefined) ?? []
  return {
    state: detail?.state,
    error: detail?.error,
    logs: logsOf(detail?.callId),
    steps: failed.map(({ callId, name }) => ({ name, logs: logsOf(callId) }))
  }
}

const logged = (text: string) => expect.stringContaining(text)

describe.runIf(isSupported)("an Effect workflow", () => {
  const declined = Activity.make({ name: "charge", error: Schema.String, execute: Effect.fail("declined") })

  it.each([
    ["its body", Effect.die(new Error("no stock")), "defect: Error", "no stock"],
    ["an activity", declined, "defect: a string", "declined"],
    ["a large error", Effect.die(new RangeError("large ".repeat(1000))), "defect: RangeError", "large large"]
  ])("is suspended by %s, until it is resumed", async (_, failure, error, text) => {
    let isFixed = false
    const body = Effect.andThen(sleep(day), Effect.suspend(() => isFixed ? sleep(day, "again") : failure))
    await using world = await start(Fragile.toLayer(() => Effect.as(body, "done")))
    await play(world, fragile, 2 * day)
    expect(await trace(world, "Fragile")).toMatchObject({ state: "suspended", error, logs: logged(text) })

    isFixed = true
    await play(world, Effect.flatMap(Fragile.executionId({ id: "a" }), (id) => Fragile.resume(id)), 2000)
    expect(await trace(world, "Fragile")).toEqual({ state: "waiting", steps: [] })
  })

  it("names the call that failed, although a later one has finished its compensations", async () => {
    const charge = Workflow.withCompensation(new Recorder().act("charge"), () => sleep(day))
    await using world = await start(Order.toLayer(() => Effect.andThen(charge, Effect.die(new Error("no stock")))))
    await play(world, order, 2 * day)
    expect(await trace(world, "Order")).toEqual({
      state: "failed",
      error: "defect: Error",
      logs: expect.stringMatching(/no stock\n +at .*Causes/),
      steps: []
    })
    expect(world.logs().filter(({ text }) => text.includes("no stock"))).toHaveLength(1)
  })

  it("names the call in which a finalizer has failed", async () => {
    const finalizer = Workflow.addFinalizer(() => Effect.andThen(sleep(day), Effect.die(new TypeError("no mail"))))
    await using world = await start(Order.toLayer(() => Effect.as(finalizer, "done")))
    await play(world, order, 2 * day)
    expect(await trace(world, "Order"))
      .toMatchObject({ state: "failed", error: "defect: TypeError", logs: logged("no mail") })
  })

  it("leads from a child's step to the child's exception", async () => {
    const child = Child.toLayer(() => Effect.andThen(sleep(day), Effect.as(declined, "paid")))
    const parent = Order.toLayer(({ id }) => Effect.orElseSucceed(Child.execute({ id }), () => "caught"))
    await using world = await start(Layer.merge(parent, child))
    await play(world, order, 2 * day)
    expect(await trace(world, "Order")).toEqual({
      state: "succeeded",
      steps: [{ name: logged("Child/"), logs: logged("declined") }]
    })
    expect((await trace(world, "Child")).steps).toEqual([{ name: "charge", logs: logged("declined") }])
  })

  it.each([
    ["an activity's result", Activity.make({ name: "read", success: Schema.String, execute: Effect.succeed(huge) })],
    ["a workflow's payload", Child.execute({ id: huge })]
  ])("logs that %s is too large, even if it catches that", async (subject, step) => {
    await using world = await start(Order.toLayer(() => Effect.catchDefect(step, () => Effect.succeed("caught"))))
    await play(world, order, 1000)
    expect(world.logs({ level: "warn" })).toMatchObject([{ text: logged(`${subject} exceeds`) }])
  })
})

describe("a plain workflow", () => {
  const run = async (body: PlainWorld.Body) => {
    await using world = await PlainWorld.start(body, { store: "DB" })
    await world.create()
    await world.advance(2 * day)
    const executions = new Executions({ name: "app", kv: world.kv("DB"), enqueue: world.enqueue, now: world.now })
    return await trace({ executions, logs: world.logs }, "Flow")
  }

  it("names the call in which its body has failed", async () => {
    const body: PlainWorld.Body = (step) =>
      step.sleep("wait", "1 day").then(() => Promise.reject(new Error("no stock")))
    expect(await run(body)).toEqual({ state: "failed", error: "defect: Error", logs: logged("no stock"), steps: [] })
  })

  it("names the call of each failed attempt", async () => {
    const retries = { limit: 1, delay: "1 hour" } as const
    const traced = await run((step) =>
      step.do("charge", { retries }, ({ attempt }) => Promise.reject(new Error(`outage ${attempt}`)))
    )
    expect(traced).toMatchObject({
      logs: logged("outage 2"),
      steps: [{ logs: logged("outage 1") }, { logs: logged("outage 2") }]
    })
  })

  it("names the call in which a rollback has failed", async () => {
    const rollback = () => Promise.reject(new Error("no refund"))
    const traced = await run(async (step) => {
      await step.do("charge", () => 1, { rollback, rollbackConfig: { retries: { limit: 1, delay: "1 hour" } } })
      throw new NonRetryableError("no stock")
    })
    expect(traced).toMatchObject({
      error: "defect: RollbackError",
      logs: logged(`cannot roll back charge after "no stock": no refund`)
    })
  })

  it("logs a result that cannot be stored, even if it catches that", async () => {
    expect(await run((step) => step.do("read", () => huge).catch(() => "caught"))).toEqual({
      state: "succeeded",
      steps: [{ name: "read", logs: logged("cannot store the result of the step read") }]
    })
  })
})

it.each([
  [{ error: { name: "Error", message: "secret" } }, "Error"],
  [{ error: { name: "TypeError", message: "secret" } }, "TypeError"],
  [{ error: { _tag: "Declined", name: "alice" } }, "Declined"],
  [{ error: { name: "alice", message: "secret" } }, "Error"],
  [{ error: 4242 }, "a number"],
  [{ defect: { name: "Declined", message: "secret" } }, "defect: Declined"],
  [{ defect: { _tag: "Declined" } }, "defect: Declined"],
  [{ defect: { name: "alice" } }, "defect: an object"],
  [{ defect: "secret" }, "defect: a string"],
  [{ defect: null }, "defect: an empty value"]
])("the error %j is shown as %j", (reason, shown) => {
  expect(History.describeError({ reasons: [reason] })).toBe(shown)
})
