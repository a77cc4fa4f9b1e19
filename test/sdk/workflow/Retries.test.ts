/** Defects are retried, failed executions can continue, and limits fail early. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer, Schedule, Schema } from "effect"
import { Activity, DurableDeferred, Workflow } from "effect/workflow"
import * as Execution from "../../../src/sdk/workflow/Execution.ts"
import { Executions } from "../../../src/sdk/workflow/Executions.ts"
import * as Overview from "../../../src/sdk/workflow/Overview.ts"
import * as Rewind from "../../../src/sdk/workflow/Rewind.ts"
import { Order, order, sleep } from "./Shop.ts"
import { Approval, approve, day, declare, isSupported, play, Recorder, start, type World } from "./World.ts"

const hour = day / 24
const Child = declare("Child")
const Fragile = declare("Fragile").annotate(Workflow.SuspendOnFailure, true)

/** A service that is down for its first calls. */
class Service extends Recorder {
  outages = Infinity
  readonly call = (name: string, error?: string) =>
    Activity.make({
      name,
      error: Schema.String,
      execute: Effect.flatMap(this.note(name), () => {
        if (this.outages-- <= 0) return Effect.void
        return error === undefined ? Effect.die(new Error("503")) : Effect.fail(error)
      })
    })

  count(name: string): number {
    return this.events.filter((each) => each === name).length
  }
}

const find = async ({ executions }: World, workflow = Order) => {
  const address = { workflow: workflow._tag, id: await Effect.runPromise(workflow.executionId({ id: "a" })) }
  return { address, known: await executions.read(address) ?? expect.unreachable() }
}
const obstacleOf = async (world: World) => (await Rewind.planFor(world.executions, (await find(world)).known)).obstacle
const retry = async (world: World, { workflow = Order } = {}) => {
  const { address, known: { incarnation, runs } } = await find(world, workflow)
  await world.executions.send({ ...address, event: { _tag: "Retry", incarnation, runs } })
  await world.advance(hour)
}
const handler = (
  ...steps: ReadonlyArray<
    Effect.Effect<
      unknown,
      string,
      Effect.Services<
        ReturnType<typeof Workflow.withCompensation<void, never, Effect.Services<Activity.Activity>, never>>
      >
    >
  >
) => Order.toLayer(() => Effect.as(Effect.all(steps), "done"))

describe.runIf(isSupported)("an activity", () => {
  it("is retried after a defect, with backoff", async () => {
    const service = Object.assign(new Service(), { outages: 3 })
    await using world = await start(handler(service.call("notify")))
    await play(world, order, 6000)
    expect(service.count("notify")).toBe(3)
    await world.advance(5000)
    expect([await world.status(Order), service.count("notify")]).toEqual(["done", 4])
  })

  it("is not retried after a typed error, which is no defect of the execution", async () => {
    const service = new Service()
    await using world = await start(handler(service.call("charge", "declined")))
    await play(world, order, hour)
    expect([await world.status(Order), service.events, (await find(world)).known.end?.isDefect])
      .toEqual(["failed: declined", ["charge"], undefined])
  })

  it("keeps its inner results, and their compensations, until its last try", async () => {
    const service = Object.assign(new Service(), { outages: 2 })
    const charge = Workflow.withCompensation(service.act("charge"), () => service.note("refund"))
    const outer = Activity.make({
      name: "outer",
      error: Schema.String,
      execute: Effect.andThen(charge, service.call("book").execute)
    })
    await using world = await start(handler(outer))
    await play(world, order, hour)
    expect([await world.status(Order), service.events.join(" ")]).toEqual(["done", "charge book book book"])
  })
})

describe.runIf(isSupported)("a retry of a failed execution", () => {
  it("continues from the failed step, and keeps its entries beyond the week of the failure", async () => {
    const service = new Service()
    await using world = await start(
      handler(service.act("before"), service.call("notify"), sleep(30 * day), service.act("after"))
    )
    await play(world, order, 6 * day)
    const { items } = await Overview.list(world.executions, { limit: 1 })
    expect([items[0]?.state, items[0]?.isDefect, service.count("notify")]).toEqual(["failed", true, 10])

    service.outages = 2
    expect(await obstacleOf(world)).toBeUndefined()
    await retry(world)
    for (const { id } of world.jobs({ state: "succeeded" })) await world.redeliver(id)
    await world.advance(30 * day)
    expect([await world.status(Order), ...["before", "notify", "after"].map((name) => service.count(name))])
      .toEqual(["done", 1, 13, 1])
  })

  it("leaves nothing behind if it never comes", async () => {
    await using world = await start(handler(new Service().call("notify")))
    await play(world, order, 8 * day)
    expect(await world.keys()).toEqual([])
  })

  it("does not repeat a failure that was caught", async () => {
    const service = new Service()
    const steps = [Effect.ignore(service.call("optional", "no")), service.act("next")]
    await using world = await start(handler(...steps, Effect.die("bug")))
    await play(world, order)
    await world.deploy(handler(...steps))
    await retry(world)
    expect([await world.status(Order), service.events]).toEqual(["done", ["optional", "next"]])
  })

  it("is refused once a compensation or a finalizer has run", async () => {
    const service = new Service()
    const ship = service.call("ship", "no")
    await using locked = await start(handler(Effect.ensuring(ship, service.act("unlock"))))
    await play(locked, order)
    expect(await obstacleOf(locked)).toBe("the step unlock has run since its failure")

    service.events.length = 0
    await using world = await start(
      handler(Workflow.withCompensation(service.act("charge"), () => service.note("refund")), ship)
    )
    await play(world, order)
    expect(await obstacleOf(world)).toBe("its compensations have run")
  })

  it("gives a step that has timed out another try", async () => {
    const service = new Service()
    service.during = () => service.events.length === 1 ? Effect.never : Effect.void
    await using world = await start(handler(Effect.mapError(Effect.timeout(service.act("slow"), 3000), String)))
    await play(world, order, hour)
    await retry(world)
    expect([await world.status(Order), service.events]).toEqual(["done", ["slow", "slow"]])
  })

  it("continues a compensation that has failed", async () => {
    const service = new Service()
    const charge = Workflow.withCompensation(service.act("charge"), () => Effect.orDie(service.call("refund")))
    await using world = await start(handler(charge, DurableDeferred.await(Approval)))
    await play(world, order, Effect.flatMap(Order.executionId({ id: "a" }), (id) => Order.interrupt(id)), hour)
    expect([(await find(world)).known.end?.isDefect, await obstacleOf(world)]).toEqual([true, undefined])
    service.outages = 0
    await retry(world)
    expect([await world.status(Order), service.count("charge"), service.count("refund")]).toEqual([
      "interrupted",
      1,
      11
    ])
  })

  it("gets the new result of a child that has been retried", async () => {
    const service = new Service()
    const child = Child.toLayer(() => Effect.as(service.call("notify"), "sent"))
    await using world = await start(Layer.merge(Order.toLayer(() => Child.execute({ id: "a" })), child))
    await play(world, order, hour)
    service.outages = 0
    await retry(world, { workflow: Child as never })
    await retry(world)
    expect(await world.status(Order)).toBe("sent")
  })
})

describe.runIf(isSupported)("a resume", () => {
  it("keeps a deadline that the workflow has handled", async () => {
    const version = (late: Effect.Effect<string>) =>
      Fragile.toLayer(() =>
        Effect.timeoutOrElse(DurableDeferred.await(Approval), { duration: hour, orElse: () => late })
      )
    await using world = await start(version(Effect.die("bug")))
    const id = String(await world.call(Fragile.execute({ id: "a" }, { discard: true })))
    await play(world, day, approve(Fragile as never, "paid"))
    await world.deploy(version(Effect.succeed("late")))
    await play(world, Fragile.resume(id))
    expect(await world.status(Fragile)).toBe("late")
  })

  it("is not needed for the loser of a race", async () => {
    const slow = Activity.make({ name: "slow", execute: Effect.never })
    await using world = await start(
      Fragile.toLayer(() => Effect.as(Effect.race(slow, new Service().act("fast")), "done"))
    )
    expect(await world.call(Fragile.execute({ id: "a" }))).toBe("done")
  })

  it.each([{ times: 1 }, { times: 1, schedule: Schedule.spaced(hour) }])(
    "gives a step new attempts",
    async (policy) => {
      const service = Object.assign(new Service(), { outages: 3 })
      const pay = Activity.retry(service.call("pay", "down"), policy as { times: 1 })
      await using world = await start(
        Fragile.toLayer(() => Effect.as(Effect.andThen(service.act("before"), pay), "paid"))
      )
      const id = String(await world.call(Fragile.execute({ id: "a" }, { discard: true })))
      await world.advance(day)
      expect(await world.status(Fragile)).toBe("suspended")
      await play(world, Fragile.resume(id), day)
      expect([await world.status(Fragile), service.events.join(" ")]).toEqual(["paid", "before pay pay pay pay"])
    }
  )
})

describe.runIf(isSupported)("a limit", () => {
  it("fails the step that would exceed the history, before it runs", async () => {
    let runs = 0
    const large = Activity.make({
      name: "large",
      success: Schema.String,
      execute: Effect.sync(() => `${runs++}`.padEnd(250_000))
    })
    const body = Effect.catchDefect(Effect.forever(large), (defect) => Effect.as(sleep(hour), String(defect)))
    await using world = await start(Order.toLayer(() => body))
    await play(world, order, day)
    expect([await world.status(Order), runs]).toEqual([expect.stringContaining("history exceeds"), 135])
  })

  it("refuses a 51st early signal before it is enqueued, with a response that names the limit", async () => {
    await using world = await start(Layer.empty)
    const signal = (index: number) => {
      const deferred = DurableDeferred.make(`signal ${index}`)
      const token = DurableDeferred.tokenFromExecutionId(deferred, { workflow: Order, executionId: "a" })
      return DurableDeferred.succeed(deferred, { token, value: undefined })
    }
    await play(world, Effect.forEach(Array.from({ length: 50 }, (_, index) => index), signal))
    const jobs = world.jobs().length
    expect(await world.call(Effect.catchDefect(signal(50), (defect) => Effect.succeed(String(defect)))))
      .toBe("WorkflowLimitError: an execution takes 50 signals before its start")
    expect([await world.call(signal(50)), world.jobs().length, await world.call(signal(0))]).toEqual([413, jobs, null])
  })
})

describe.runIf(isSupported)("an execution's jobs", () => {
  it("are not repeated by wake", async () => {
    await using world = await start(handler(sleep(day)))
    await play(world, order)
    for (let turn = 0; turn < 3; turn++) await Overview.wake(world.executions, { cursor: "records/" })
    expect(world.jobs({ state: "waiting" })).toHaveLength(1)
  })

  it("wait for the version that has their namespace", async () => {
    await using world = await start(handler(DurableDeferred.await(Approval)))
    const other = new Executions({
      name: "app",
      namespace: "app/OLD",
      kv: world.kv("FLOWS"),
      enqueue: world.enqueue,
      now: world.now
    })
    await other.enqueue({ workflow: "Order", id: "a", event: { _tag: "Signal", name: "Approval", outcome: {} } })
    await world.advance(day)
    expect([world.jobs({ state: "waiting" }).length, await world.keys()]).toEqual([1, []])
  })

  it("come back for a lock whose own job is lost", async () => {
    await using world = await start(handler(DurableDeferred.await(Approval)))
    const address = { workflow: "Order", id: await Effect.runPromise(Order.executionId({ id: "a" })) }
    const lost = new Executions({
      name: "app",
      kv: world.kv("FLOWS"),
      enqueue: () => Promise.resolve("lost"),
      now: world.now
    })
    await lost.start(address, JSON.stringify({ id: "a" }))
    const lock = { job: "lost", token: "attempt", until: world.now() + 30_000 }
    await lost.update(address, (old) => old && Execution.claim(old, lock, world.now()))
    await play(world, approve(Order, "yes"), 60_000)
    expect(await world.status(Order)).toBe("done")
  })
})
