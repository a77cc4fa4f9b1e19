/** An accepted workflow continues, whatever happens to its function, its store or its jobs. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer, Schedule, Schema } from "effect"
import { Activity, DurableDeferred, Workflow } from "effect/workflow"
import * as KvNamespace from "../../../src/sdk/effect/KvNamespace.ts"
import * as Functions from "../../../src/sdk/Functions.ts"
import * as Overview from "../../../src/sdk/workflow/Overview.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"
import { during, expectShipped, Order, order, scenarios, shop, sleep } from "./Shop.ts"
import { Approval, approve, day, isSupported, Recorder, start } from "./World.ts"

describe.runIf(isSupported)("a workflow", () => {
  // With a limit on its jobs, a function runs no execution inline.
  const faults = [[false, false], [false, true], [true, false], [true, true]] as const
  it.each(
    [{}, { jobs: { concurrency: 64 } }].flatMap((settings) => faults.map((each) => [...each, settings] as const))
  )(
    "has the same result if any step fails (applied: %s, once: %s, settings: %j), and if every job is delivered twice",
    async (applied, once, settings) => {
      let step = 0
      for (let isReached = true; isReached;) {
        const recorder = new Recorder()
        await using world = await start(shop(recorder), settings)
        const failure = world.failStep(++step, { applied, once })
        const recover = async (duration: number) => {
          await world.advance(duration)
          if (failure.isReached) world.restoreStore()
          await world.advance("10 minutes")
          for (const { id } of world.jobs({ state: "succeeded" })) await world.redeliver(id)
        }
        // A caller that gets an error sends its request again.
        for (const request of [order, approve(Order, "yes")]) {
          const hasFailed = await world.call(request) === 500
          await recover(0)
          if (hasFailed) expect(await world.call(request)).not.toBe(500)
        }
        for (let turn = 0; turn < 4; turn++) await recover(day)
        isReached = failure.isReached
        world.restoreStore()
        await expectShipped(world, recorder, applied && once ? 0 : 1)
      }
      expect(step).toBeGreaterThan(20)
    }
  )

  it.each(Object.entries(scenarios))("survives %s", (_, run) => run())

  it("gives a second caller its result, although that caller's watch is behind its read", async () => {
    const slow = Order.toLayer(() => Effect.as(Effect.sleep("500 millis"), "done"))
    await using world = await start(slow, {}, { isWatchBehind: true })
    await world.call(order)
    expect(await world.call(Order.execute({ id: "a" }))).toBe("done")
  })

  it("does not take an outage inside its own activity for a failure", async () => {
    const recorder = new Recorder()
    const execute = Effect.orDie(Effect.andThen(recorder.note("count"), KvNamespace.counters("FLOWS").increment("n")))
    await using world = await start(
      Order.toLayer(() => Effect.map(Activity.make({ name: "count", success: Schema.Int, execute }), String))
    )
    during(recorder, "count", () => Effect.sync(() => world.failStore({ times: 1 })))
    expect(await world.call(Order.execute({ id: "a" }))).toBe("1")
  })

  it("names an activity that never fits in a call, and can still be cancelled", async () => {
    const recorder = new Recorder()
    recorder.during = (name) => name === "ship" ? Effect.never : Effect.void
    await using world = await start(
      Order.toLayer(() =>
        Effect.as(
          Effect.andThen(
            Workflow.withCompensation(recorder.act("charge"), () => recorder.act("refund")),
            recorder.act("ship")
          ),
          ""
        )
      )
    )
    const id = String(await world.call(order))
    await world.advance("1 hour")
    expect((await world.executions.read({ workflow: "Order", id }))?.problem).toMatch(/timed out in the activity ship/)

    await world.call(Order.interrupt(id))
    await world.advance("1 minute")
    expect([await world.status(Order), recorder.events.at(-1)]).toEqual(["interrupted", "refund"])
  })

  it.each([0, 1, 2, 3])("continues after a restore, which has no jobs, at stage %i", async (stage) => {
    const recorder = new Recorder()
    await using source = await start(shop(recorder))
    await using target = await start(shop(recorder))
    const backUp = async () => {
      const { keys } = await source.kv("FLOWS").list({ values: "text" })
      for (const { metadata, name, value } of keys) await target.kv("FLOWS").put(name, String(value), { metadata })
      source.failStore()
    }
    if (stage === 2) during(recorder, "ship", () => Effect.promise(backUp))
    await source.call(stage === 0 ? Effect.andThen(order, Effect.promise(backUp)) : order)
    if (stage >= 2) await source.call(approve(Order, "yes"))
    await source.settle()
    if (stage % 2 === 1) await backUp()

    await Overview.wake(target.executions, await Overview.wake(target.executions, { cursor: undefined }))
    if (stage === 0) await target.call(approve(Order, "yes"))
    await target.advance(4 * day)
    if (stage === 1) {
      expect([await target.status(Order), recorder.events]).toEqual(["failed: timeout", ["charge", "refund"]])
    } else await expectShipped(target, recorder, 1)
  })

  it("waits while the live version lacks its handler, its engine or its schema", async () => {
    const recorder = new Recorder()
    await using world = await start(shop(recorder))
    const id = String(await world.call(order))
    await world.settle()
    const problem = async () => (await world.executions.read({ workflow: "Order", id }))?.problem

    await world.deploy(Layer.empty)
    await world.call(approve(Order, "yes"))
    await world.advance(day)
    expect(await problem()).toMatch(/no handler for Order/)

    await world.restart("app", () => new Response("any path is fine"))
    await world.advance(day)
    const charge = Activity.make({ name: "charge", success: Schema.String, execute: Effect.succeed("") })
    await world.deploy(Order.toLayer(() => charge))
    await world.advance(day)
    expect(await problem()).toMatch(/activity charge does not match its schema/)

    await world.deploy(shop(recorder))
    await world.advance(2 * day)
    await expectShipped(world, recorder, 0)
  })

  it("finishes a compensation that sleeps, and stays cancelled although its signal arrives", async () => {
    const recorder = new Recorder()
    const execute = Effect.flatMap(
      recorder.note("refund"),
      () => recorder.events.length < 4 ? Effect.fail("down") : Effect.void
    )
    const refund = Activity.retry(
      Activity.make({ name: "refund", error: Schema.String, execute }),
      { schedule: Schedule.spaced(day) } as never
    )
    await using world = await start(Order.toLayer(Effect.fnUntraced(function*() {
      yield* Workflow.withCompensation(Effect.void, () => recorder.act("release"))
      yield* Workflow.withCompensation(
        recorder.act("charge"),
        () => Effect.orDie(refund)
      )
      return yield* DurableDeferred.await(Approval)
    })))
    const id = String(await world.call(order))
    await world.settle()
    await world.call(Order.interrupt(id))
    await world.settle()
    await world.call(approve(Order, "yes"))
    await world.advance(3 * day)
    expect([await world.status(Order), recorder.events]).toEqual(["interrupted", [
      "charge",
      "refund",
      "refund",
      "refund",
      "release"
    ]])
  })
})

describe.runIf(isSupported)("an execution's data", () => {
  it("expires a week after its end, and its old timer does not reach the next execution", async () => {
    const recorder = new Recorder()
    await using world = await start(Order.toLayer(() => {
      const effects = [DurableDeferred.await(Approval), Effect.as(sleep(20 * day), "timeout")] as const
      return Effect.tap(
        DurableDeferred.raceAll({ name: "race", success: Schema.String, error: Schema.String, effects }),
        recorder.note
      )
    }))
    await world.call(order)
    await world.settle()
    await world.call(approve(Order, "yes"))
    await world.advance(7 * day)
    expect(await world.keys()).toEqual([])

    await world.call(order)
    await world.advance(20 * day - 1)
    expect(recorder.events).toEqual(["yes"])
    await world.advance(1)
    expect(recorder.events).toEqual(["yes", "timeout"])
  })

  it("keeps a signal for a week before the start", async () => {
    await using world = await start(Order.toLayer(() => DurableDeferred.await(Approval)))
    for (const id of ["a", "b"]) await world.call(approve(Order, "early", id))
    await world.advance(7 * day - 1)
    expect(await world.call(Order.execute({ id: "a" }))).toBe("early")
    await world.advance(8 * day)
    expect([await world.keys(), await world.counts()])
      .toEqual([[], [{ workflow: "Order", state: "succeeded", count: 1 }]])
  })

  it("holds large values of any characters, and fails for one beyond the limit", async () => {
    const large = "😀é\"\0".repeat(15_000)
    const Echo = Workflow.make("a/b%2F", {
      payload: { text: Schema.String },
      success: Schema.String,
      idempotencyKey: ({ text }) => `${text.length}`
    })
    await using world = await start(
      Echo.toLayer(({ text }) =>
        Effect.tap(
          Activity.make({
            name: "x".repeat(999),
            success: Schema.String,
            execute: Effect.succeed(text === "" ? large + large : text)
          }),
          sleep(2000)
        )
      )
    )
    expect(await world.call(Echo.execute({ text: large }))).toBe(large)
    for (const text of ["", large + large]) {
      expect(await world.call(Effect.catchDefect(Echo.execute({ text }), (defect) => Effect.succeed(String(defect)))))
        .toMatch(/exceeds the limit of 262144/)
    }
    await world.advance(8 * day)
    expect([await world.keys(), world.jobs({ state: "waiting" })]).toEqual([[], []])
  })

  it("is deleted after more steps than one commit can hold", async () => {
    const { act } = new Recorder()
    const steps = Effect.forEach(Array.from({ length: 1100 }, (_, index) => `${index}`), act)
    await using world = await start(Order.toLayer(() => Effect.as(steps, "done")))
    expect(await world.call(Order.execute({ id: "a" }))).toBe("done")
    await world.settle()

    const detail = await Overview.describe(world.executions, { workflow: "Order", id: String(await world.call(order)) })
    expect([detail?.state, detail?.omitted, detail?.steps[0]?.name, detail?.steps.at(-1)?.name]).toEqual([
      "succeeded",
      100,
      "100",
      "1099"
    ])
    expect(await world.keys()).not.toContain("entry")
    await world.advance(8 * day)
    expect(await world.keys()).toEqual([])
  })
})

describe("Functions.layerWorkflows", () => {
  const startWith = (settings: object) =>
    TestFunctions.start(
      { app: { handler: Functions.run(Functions.layerWorkflows("FLOWS")), ...settings } },
      { silent: true }
    )

  it.runIf(isSupported)("fails a function's start without its binding, or without transactions", async () => {
    await expect(startWith({ kv: ["FLOWS"], transactions: false })).rejects.toThrow(`remove "transactions": false`)
    await expect(startWith({ kv: ["OTHER"] })).rejects.toThrow("there is no binding FLOWS")
  })

  it.runIf(!isSupported)(
    "names the release of Effect that it needs",
    () => expect(startWith({ kv: ["FLOWS"] })).rejects.toThrow("needs Effect 4.2.2 or later, not 4.1.0")
  )
})
