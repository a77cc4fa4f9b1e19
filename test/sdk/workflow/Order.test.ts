/** Delays do not change the order of a workflow's events, and its compensations run once, in order. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { Activity, DurableDeferred, Workflow } from "effect/workflow"
import * as Overview from "../../../src/sdk/workflow/Overview.ts"
import { Order, order, sleep } from "./Shop.ts"
import { Approval, approve, day, declare, isSupported, play, Recorder, start as startWith } from "./World.ts"

const start = (handlers: Parameters<typeof startWith>[0]) => startWith(handlers, {}, { transaction: 3 })

const Child = declare("Child")
const Other = DurableDeferred.make("Other", { success: Schema.String })
const hour = day / 24

const race = <R>(...effects: [Effect.Effect<string, string, R>, ...Array<Effect.Effect<string, string, R>>]) =>
  DurableDeferred.raceAll({ name: "race", success: Schema.String, error: Schema.String, effects })
const timeout = (duration: number) => Effect.as(sleep(duration, "deadline"), "timeout")
const work = (name: string, duration: number) => Activity.make({ name, execute: Effect.sleep(duration) })
const undoable = ({ act }: Recorder, name: string) => Workflow.withCompensation(act(name), () => act(`undo-${name}`))
const approval = DurableDeferred.await(Approval)
const sendOther = Effect.flatMap(
  DurableDeferred.tokenFromPayload(Other, { workflow: Order, payload: { id: "a" } }),
  (token) => DurableDeferred.succeed(Other, { token, value: "other" })
)
const cancel = Effect.flatMap(Order.executionId({ id: "a" }), (id) => Order.interrupt(id))

describe.runIf(isSupported)("a race whose events are all ready after a delay", () => {
  const child = Child.toLayer(({ id }) => id === "a" ? Effect.as(sleep(hour / 2), "child") : Effect.as(sleep(hour), id))
  const yes = approve(Order, "yes")
  const slowly = Effect.tap(approval, () => Effect.forEach(["a", "b"], (name) => work(name, 3000)))

  it.each(
    [
      ["a signal in time", () => race(timeout(hour), approval), [hour / 2, yes], "yes"],
      ["a late signal", () => race(approval, timeout(hour)), [2 * hour, yes], "timeout"],
      ["a signal and its activities", () => race(timeout(hour), slowly), [hour / 2, yes], "yes"],
      ["a child in time", () => race(timeout(hour), Child.execute({ id: "a" })), [], "child"],
      ["two children", () => race(Child.execute({ id: "long" }), Child.execute({ id: "a" })), [], "child"],
      ["two signals", () => race(approval, DurableDeferred.await(Other)), [1, sendOther, 1, yes], "other"]
    ] as const
  )("goes to the first of them: %s", async (_, body, actions, winner) => {
    const handlers = Layer.merge(Order.toLayer(body), child)
    await using world = await start(handlers)
    await play(world, order)
    await world.deploy(child)
    await play(world, ...actions, 3 * hour)
    await world.deploy(handlers)
    await world.advance(hour)
    expect(await world.status(Order)).toBe(winner)
  })

  it.each([["hangs", [day]], ["never ends", Array.from({ length: 2000 }, () => 7000)]])(
    "still goes to a timer if its rival %s",
    async (_, durations) => {
      const rival = Effect.as(Effect.forEach(durations, (duration, index) => work(`${index}`, duration)), "rival")
      await using world = await start(Order.toLayer(() => race(rival, timeout(200_000))))
      await play(world, order, hour)
      expect(await world.status(Order)).toBe("timeout")
    }
  )

  it.each([
    ["a timer", () => race(Effect.as(work("quick", 100), "quick"), timeout(3000))],
    ["a timeout", () => race(Effect.mapError(Effect.timeout(Effect.as(work("quick", 100), "quick"), 3000), String))]
  ])("is not lost to %s while an activity waits for the next job", async (_, rest) => {
    const twice = (name: string, duration: number) =>
      Effect.andThen(work(`${name}1`, duration), work(`${name}2`, duration))
    await using world = await start(
      Order.toLayer(() =>
        Effect.zipWith(twice("p", 13_000), Effect.andThen(twice("q", 8000), rest), (_, last) => last, {
          concurrent: true
        })
      )
    )
    await play(world, order, hour)
    expect(await world.status(Order)).toBe("quick")
  })
})

describe.runIf(isSupported)("compensations", () => {
  const other = DurableDeferred.await(Other)
  const waits = { signal: other, race: race(other, timeout(5 * day)), child: Child.execute({ id: "a" }) }

  it.each(Object.entries(waits).flatMap(([name, wait]) => [true, false].map((fails) => ({ name, wait, fails }))))(
    "wait for a $name, and then run once, in order (after a failure: $fails)",
    async ({ fails, wait }) => {
      const recorder = new Recorder()
      recorder.during = () => Effect.sleep(200)
      const body = Effect.gen(function*() {
        yield* undoable(recorder, "a")
        yield* Workflow.withCompensation(
          Effect.void,
          () => Effect.andThen(Effect.andThen(work("prepare", 1), Effect.orDie(wait)), recorder.act("undo-b"))
        )
        return yield* fails ? Effect.fail("no") : approval
      })
      await using world = await start(
        Layer.merge(Order.toLayer(() => body), Child.toLayer(() => Effect.as(sleep(day), "refunded")))
      )
      await play(world, order, hour, ...fails ? [] : [cancel], hour)
      expect([await world.status(Order), recorder.events]).toEqual(["waiting", ["a"]])
      await play(world, sendOther, 2 * day)
      expect([await world.status(Order), recorder.events])
        .toEqual([fails ? "failed: no" : "interrupted", ["a", "undo-b", "undo-a"]])
    }
  )

  it("are never followed by a success, although a deploy fixes the failure", async () => {
    const recorder = new Recorder()
    const version = (rest: Effect.Effect<string, string>) =>
      Order.toLayer(Effect.fnUntraced(function*() {
        yield* Workflow.withCompensation(Effect.void, () => Effect.andThen(sleep(hour), recorder.act("release")))
        yield* undoable(recorder, "charge")
        return yield* Effect.tap(rest, () => recorder.act("ship"))
      }))
    await using world = await start(version(Effect.fail("bug")))
    await play(world, order)
    await world.deploy(version(Effect.succeed("fixed")))
    await world.advance(day)
    expect([await world.status(Order), recorder.events]).toEqual(["failed: bug", ["charge", "undo-charge", "release"]])
  })

  it("do not run for a defect that is not captured", async () => {
    const recorder = new Recorder()
    const Strict = Order.annotate(Workflow.CaptureDefects, false)
    const version = (rest: Effect.Effect<string>) =>
      Strict.toLayer(() => Effect.andThen(undoable(recorder, "charge"), rest))
    await using world = await start(version(Effect.die("bug")))
    await play(world, order, hour)
    await world.deploy(version(Effect.succeed("fixed")))
    await world.advance(hour)
    expect([await world.status(Order), recorder.events]).toEqual(["fixed", ["charge"]])
  })

  it.each([["a timeout", Effect.never, 2], ["a signal", Effect.sleep(5000), 1]])(
    "do not run inside an activity that meets %s",
    async (_, delay, count) => {
      const { act, events, note } = new Recorder()
      let runs = 0
      const execute = Effect.andThen(
        Workflow.withCompensation(act("charge"), () => note("refund")),
        Effect.suspend(() => runs++ === 0 ? delay : Effect.void)
      )
      const outer = Activity.make({ name: "outer", execute })
      await using world = await start(
        Order.toLayer(() => Effect.zipWith(approval, outer, String, { concurrent: true }))
      )
      await play(world, order, delay === Effect.never ? hour : 1000, approve(Order, "yes"), hour)
      expect([await world.status(Order), events, runs]).toEqual(["yes", ["charge"], count])
    }
  )

  it("and finalizers do not run for a suspension", async () => {
    const { act, events, note } = new Recorder()
    const lock = Workflow.provideScope(Effect.acquireRelease(act("lock"), () => act("unlock")))
    const finalized = Effect.andThen(Workflow.addFinalizer(() => note("finalize")), approval)
    await using world = await start(Order.toLayer(() => Effect.andThen(lock, race(finalized))))
    await play(world, order)
    expect([await world.status(Order), events]).toEqual(["waiting", ["lock"]])
    await play(world, approve(Order, "yes"))
    expect([await world.status(Order), events]).toEqual(["yes", ["lock", "finalize", "unlock"]])
  })

  const book = (id: string) => Child.execute({ id })
  const booking = Child.toLayer(({ id }) =>
    id === "hotel" ? Effect.as(sleep(hour), id) : Effect.andThen(sleep(2 * hour), Effect.fail("full"))
  )
  const reject = Effect.flatMap(
    DurableDeferred.tokenFromPayload(Approval, { workflow: Order, payload: { id: "a" } }),
    (token) => DurableDeferred.fail(Approval, { token, error: "full" })
  )

  it.each([
    ["a child", book("flight")],
    ["a signal", approval],
    ["the body", Effect.andThen(Effect.andThen(sleep(2 * hour), work("check", 100)), Effect.fail("full"))]
  ])("of a later branch run when %s fails an earlier one", async (_, failing) => {
    const { act, events } = new Recorder()
    const undo = () => Effect.andThen(sleep(hour, "undo"), act("undo"))
    const body = Effect.zipWith(failing, Workflow.withCompensation(book("hotel"), undo), String, { concurrent: true })
    await using world = await start(Layer.merge(Order.toLayer(() => body), booking))
    await play(world, order, 1.5 * hour, reject, day)
    expect([await world.status(Order), events]).toEqual(["failed: full", ["undo"]])
  })

  it("are found behind an activity that has timed out", async () => {
    const recorder = new Recorder()
    const body = Effect.andThen(Effect.timeoutOption(work("slow", day), 3000), undoable(recorder, "charge"))
    await using world = await start(Order.toLayer(() => Effect.andThen(body, approval)))
    await play(world, order, hour, cancel, hour)
    expect([await world.status(Order), recorder.events]).toEqual(["interrupted", ["charge", "undo-charge"]])
  })

  it("have deadlines that fire against an activity", async () => {
    const { act, events } = new Recorder()
    const undo = () => Effect.flatMap(Effect.orDie(race(Effect.as(work("hang", day), ""), timeout(5000))), act)
    await using world = await start(
      Order.toLayer(() => Effect.andThen(Workflow.withCompensation(Effect.void, undo), Effect.fail("no")))
    )
    await play(world, order, 10_000)
    expect([await world.status(Order), events]).toEqual(["failed: no", ["timeout"]])
  })

  it("are found in a parallel branch that does asynchronous work between its steps", async () => {
    const recorder = new Recorder()
    const branch = Effect.andThen(Activity.idempotencyKey("key"), undoable(recorder, "b"))
    const first = Effect.andThen(work("a", 1000), approval)
    await using world = await start(Order.toLayer(() => Effect.zipWith(first, branch, String, { concurrent: true })))
    await play(world, order, hour, cancel, hour)
    expect(recorder.events).toEqual(["b", "undo-b"])
  })
})

describe.runIf(isSupported)("a cancellation", () => {
  const run = Child.execute({ id: "a" })
  const child = Child.toLayer(() => Effect.as(sleep(day), "shipped"))

  it.each([
    ["a race", race(run, timeout(9 * day))],
    ["an activity", Activity.make({ name: "a", success: Schema.String, error: Schema.String, execute: run })]
  ])("reaches the child of %s", async (_, body) => {
    await using world = await start(Layer.merge(Order.toLayer(() => body), child))
    await play(world, order, cancel, 2 * day)
    expect([await world.status(Order), await world.status(Child)]).toEqual(["interrupted", "interrupted"])
  })

  it("sends no signal, and spares an execution that it has not joined", async () => {
    for (const next of [approve(Child, "sent"), run]) {
      await using world = await start(
        Layer.merge(
          Order.toLayer(() => Effect.as(Effect.andThen(work("a", 5000), next), "")),
          Child.toLayer(() => approval)
        )
      )
      await play(world, Child.execute({ id: "a" }, { discard: true }), order, 1000, cancel, day)
      expect([await world.status(Order), await world.status(Child)]).toEqual(["interrupted", "waiting"])
    }
  })

  it("starts no child", async () => {
    const detach = Child.execute({ id: "a" }, { discard: true, detached: true })
    await using world = await start(Layer.merge(Order.toLayer(() => Effect.andThen(work("a", 5000), detach)), child))
    await play(world, order, 1000, cancel, 2 * day)
    expect(await world.counts()).toEqual([{ workflow: "Order", state: "cancelled", count: 1 }])
  })
})

describe.runIf(isSupported)("an execution", () => {
  it("keeps a timer whose write overlaps another branch's suspension", async () => {
    const { act, events } = new Recorder()
    const remind = Effect.forEach(["first", "second"], (name) => Effect.andThen(sleep(hour, name), act(name)))
    await using world = await start(Order.toLayer(() => Effect.zipWith(approval, remind, String, { concurrent: true })))
    await play(world, order, day)
    expect(events).toEqual(["first", "second"])
  })

  it("starts no activity of a race that a stored signal has won", async () => {
    const { act, events } = new Recorder()
    await using world = await start(
      Order.toLayer(() => Effect.andThen(work("prepare", 3000), race(approval, Effect.as(act("ship"), "shipped"))))
    )
    await play(world, order, 1000, approve(Order, "stop"), hour)
    expect([await world.status(Order), events]).toEqual(["stop", []])
  })

  it("repeats no activity if it ends while a run is still loading its steps", async () => {
    const { act, events } = new Recorder()
    await using world = await startWith(
      Order.toLayer(() => Effect.andThen(act("charge"), approval)),
      {},
      { list: 5000 }
    )
    const id = String(await world.call(order))
    await play(world, hour, approve(Order, "yes"))
    await world.executions.terminate({ workflow: "Order", id })
    await world.advance(hour)
    expect(events).toEqual(["charge"])
  })

  it("keeps each early signal for a week", async () => {
    await using world = await start(Order.toLayer(() => approval))
    await play(world, sendOther, 6 * day, approve(Order, "yes"), 6 * day, order)
    expect(await world.status(Order)).toBe("yes")
  })

  it("cancels the job of a timer that has lost its race", async () => {
    await using world = await start(Order.toLayer(() => race(approval, timeout(20 * day))))
    await play(world, order, approve(Order, "yes"))
    expect([await world.status(Order), world.jobs({ state: "waiting" })]).toEqual(["yes", []])
  })

  it("signals another one only once", async () => {
    await using world = await start(
      Order.toLayer(() => Effect.as(Effect.andThen(approve(Child, "yes"), sleep(10 * day)), ""))
    )
    await play(world, order, 11 * day)
    expect(await world.counts()).toEqual([{ workflow: "Order", state: "succeeded", count: 1 }])
  })

  it("is counted although a restore has replaced its counter", async () => {
    await using world = await start(Order.toLayer(() => approval))
    await play(world, order)
    await world.kv("FLOWS").put(world.executions.keys.count("waiting", "Order"), "0")
    expect(await world.counts()).toEqual([{ workflow: "Order", state: "waiting", count: 1 }])
  })

  it("does not show an error that is text", async () => {
    await using world = await start(Order.toLayer(() => Effect.fail("password")))
    const id = String(await world.call(order))
    await world.advance(1000)
    expect((await Overview.describe(world.executions, { workflow: "Order", id }))?.error).toBe("a string")
  })
})
