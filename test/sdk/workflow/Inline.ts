/** The rules of a run without a job. Each has a mutant that must not survive its scenario. */
import { Effect, type Scope } from "effect"
import { Workflow } from "effect/workflow"
import { WorkflowEngine, type WorkflowInstance } from "effect/workflow/WorkflowEngine"
import assert from "node:assert/strict"
import { AsyncLocalStorage } from "node:async_hooks"
import * as Overview from "../../../src/sdk/workflow/Overview.ts"
import * as Plain from "./PlainWorld.ts"
import { during, Order, order, sleep } from "./Shop.ts"
import { day, Recorder, start } from "./World.ts"

const charging = ({ act }: Recorder) => Order.toLayer(() => Effect.as(act("charge"), "done"))

/** Starts a workflow whose first attempt at its step never ends. */
const startHanging = async (recorder: Recorder) => {
  const world = await start(charging(recorder))
  during(recorder, "charge", () => Effect.never)
  await world.call(order)
  await world.advance("1 second")
  assert.deepEqual([recorder.events, world.jobs()], [["charge"], []])
  return world
}

export const scenarios: Readonly<Record<string, () => Promise<void>>> = {
  "a short workflow has no job, and leaves no ticket": async () => {
    await using world = await start(charging(new Recorder()))
    assert.equal(await world.call(Order.execute({ id: "a" })), "done")
    assert.deepEqual([await world.keys(), world.jobs()], [["execution", "index"], []])

    await using plain = await Plain.start((step) => step.do("charge", () => "done"))
    await plain.create()
    await plain.advance("1 minute")
    assert.deepEqual([(await plain.status()).output, plain.jobs()], ["done", []])
  },

  "a crash delays it no longer than it would a job": async () => {
    const recorder = new Recorder()
    await using world = await startHanging(recorder)
    await world.restart("app")
    await world.advance(600)
    assert.deepEqual([await world.status(Order), recorder.events], ["done", ["charge", "charge"]])
    assert.deepEqual(await world.keys(), ["execution", "index"])
  },

  "a slow step is not taken for a crash": async () => {
    const recorder = new Recorder()
    await using world = await startHanging(recorder)
    await world.advance("27 seconds")
    assert.deepEqual([recorder.events, world.jobs()], [["charge"], []])
    await world.advance("3 seconds")
    assert.equal(await world.status(Order), "done")
  },

  "it continues after an outage that outlasts its timeout": async () => {
    const recorder = new Recorder()
    await using world = await start(charging(recorder))
    during(recorder, "charge", () => Effect.sync(() => world.failStep(1)))
    await world.call(order)
    await world.advance("1 hour")
    world.restoreStore()
    await world.advance("10 minutes")
    assert.equal(await world.status(Order), "done")
  },

  "its ticket stays until its timer has a job": async () => {
    await using world = await start(Order.toLayer(() => Effect.as(sleep(day), "done")))
    // The writes are the start, the timer's entry, the pause and the timer's job.
    const fault = world.failStep(4)
    await world.call(order)
    await world.advance("1 second")
    assert.ok(fault.isReached)
    await world.restart("app")
    world.restoreStore()
    await world.advance(day)
    assert.deepEqual([await world.status(Order), await world.keys()], ["done", ["execution", "index"]])
  },

  "a start that has failed, but taken effect, runs at once": async () => {
    await using world = await start(charging(new Recorder()))
    world.failStep(1, { applied: true, once: true })
    assert.equal(await world.call(order), 500)
    await world.advance("2 seconds")
    assert.deepEqual([await world.status(Order), await world.keys()], ["done", ["execution", "index"]])
  },

  "its last step shares the result's commit, and is not repeated if that fails": async () => {
    const recorder = new Recorder()
    await using world = await start(charging(recorder))
    const address = { workflow: "Order", id: await Effect.runPromise(Order.executionId({ id: "a" })) }
    world.failStep(2, { once: true })
    assert.equal(await world.call(Order.execute({ id: "a" })), "done")
    const { steps = [] } = await Overview.describe(world.executions, address) ?? {}
    assert.deepEqual([recorder.events, steps.map(({ name }) => name)], [["charge"], ["charge"]])

    await using plain = await Plain.start((step) => step.do("charge", () => "done"))
    const third = plain.failStep(3)
    await plain.create()
    await plain.advance("1 minute")
    assert.equal(third.isReached, false)
  },

  "no step, compensation or caller sees an outcome that is not stored": async () => {
    type Services = Scope.Scope | WorkflowEngine | WorkflowInstance
    const sequels: ReadonlyArray<(recorder: Recorder) => Effect.Effect<string, string, Services>> = [
      ({ act }: Recorder) => Effect.as(act("ship"), "done"),
      ({ note }: Recorder) =>
        Effect.andThen(Workflow.withCompensation(Effect.void, () => note("refund")), Effect.fail("no")),
      () => Effect.succeed("done")
    ]
    for (const sequel of sequels) {
      const recorder = new Recorder()
      await using world = await start(Order.toLayer(() => Effect.andThen(recorder.act("charge"), sequel(recorder))))
      world.failStep(2)
      const response = await world.call(Effect.timeoutOrElse(Order.execute({ id: "a" }), {
        duration: "5 seconds",
        orElse: () => Effect.succeed("no result")
      }))
      assert.deepEqual([response, recorder.events], ["no result", ["charge"]])
    }
  },

  "an outcome is stored while the body awaits something else": async () => {
    await using world = await Plain.start(async (step, { mark }) => {
      await step.do("charge", () => mark("charge"))
      await Plain.pause(900)
      return "done"
    })
    await world.create()
    await world.advance(10)
    await world.restart("app")
    await world.advance("1 minute")
    assert.deepEqual([(await world.status()).output, world.marks], ["done", ["charge"]])
  },

  "a job stores each outcome before its body sees it": async () => {
    await using world = await Plain.start(
      async (step, { mark }) => mark(await step.do("charge", () => "seen")),
      {},
      { jobs: { concurrency: 1 } }
    )
    // The writes are the job, the start, the claim and the step.
    world.failStep(4)
    await world.create()
    await world.advance("5 seconds")
    assert.deepEqual(world.marks, [])
  },

  "a forced interruption during its last step stands": async () => {
    const recorder = new Recorder()
    recorder.during = () => Effect.sleep(50)
    await using world = await start(charging(recorder))
    const stop = (id: string) => WorkflowEngine.use((engine) => engine.interruptUnsafe(Order, id))
    await world.call(Effect.flatMap(Effect.tap(order, () => Effect.sleep(10)), stop))
    await world.advance("5 seconds")
    assert.deepEqual([await world.status(Order), recorder.events], ["interrupted", ["charge"]])
  },

  "--job-concurrency limits new executions": async () => {
    const recorder = new Recorder()
    recorder.during = () => Effect.sleep("10 seconds")
    await using world = await start(charging(recorder), { jobs: { concurrency: 1 } })
    for (const id of ["a", "b"]) await world.call(Order.execute({ id }, { discard: true }))
    await world.advance("9 seconds")
    assert.deepEqual(recorder.events, ["charge"])
  },

  "it has the whole timeout, and nothing else of its caller": async () => {
    const tenant = new AsyncLocalStorage<string>()
    await using world = await Plain.start(
      (step) => step.do("work", () => Plain.pause(20_000).then(() => tenant.getStore() ?? "no tenant")),
      {},
      { limits: { timeoutMs: 30_000 } }
    )
    await world.call((env) => tenant.run("caller", () => Plain.pause(25_000).then(() => env.FLOW.create({ id: "a" }))))
    await world.advance("20 seconds")
    assert.deepEqual([(await world.status()).output, world.jobs()], ["no tenant", []])
  }
}
