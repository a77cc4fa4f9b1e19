/** An order's workflow, and the faults that the workflow mutants must not survive. */
import { Effect, Layer, Schema } from "effect"
import { DurableClock, DurableDeferred, Workflow } from "effect/workflow"
import assert from "node:assert/strict"
import { Approval, approve, day, declare, Recorder, start, type World } from "./World.ts"

export const Order = declare("Order")
const Shipment = declare("Shipment")
export const order = Order.execute({ id: "a" }, { discard: true })
export const sleep = (duration: number, name = "sleep") => DurableClock.sleep({ name, duration })

/** The refund is a plain effect, so nothing but the engine's own care keeps it from running. */
export const shop = ({ act, note }: Recorder) =>
  Layer.merge(
    Shipment.toLayer(() => Effect.as(Effect.andThen(act("pack"), act("ship")), "shipped")),
    Order.toLayer(Effect.fnUntraced(function*({ id }) {
      yield* Workflow.withCompensation(act("charge"), () => note("refund"))
      const effects = [DurableDeferred.await(Approval), Effect.as(sleep(3 * day, "patience"), "timeout")] as const
      const answer = yield* DurableDeferred.raceAll({
        name: "answer",
        success: Schema.String,
        error: Schema.String,
        effects
      })
      if (answer !== "yes") return yield* Effect.fail(answer)

      const status = yield* Shipment.execute({ id })
      yield* sleep(day)
      yield* Effect.catchCause(act("survey"), () => Effect.fail("caught a failure of the platform"))
      return status
    }))
  )
const shipped = ["charge", "pack", "ship", "survey"]

export const expectShipped = async (world: World, { events }: Recorder, maxRepeats: number) => {
  assert.deepEqual([await world.status(Order), [...new Set(events)]], ["shipped", shipped])
  assert.ok(events.length <= shipped.length + maxRepeats, `repeated activities: ${events.join()}`)
  assert.deepEqual(await world.keys(), ["execution", "execution", "index", "index"])
  assert.deepEqual(await world.counts(), [
    { workflow: "Order", state: "succeeded", count: 1 },
    { workflow: "Shipment", state: "succeeded", count: 1 }
  ])
}

/** Runs `fault` once, during an activity. */
export const during = (recorder: Recorder, name: string, fault: () => Effect.Effect<unknown>): void => {
  let left = 1
  recorder.during = (each) => each === name && left-- > 0 ? fault() : Effect.void
}

/** Runs a fault during each activity in turn. */
const interruptEach = async (fault: (world: World) => Effect.Effect<unknown>): Promise<void> => {
  for (const name of shipped) {
    const recorder = new Recorder()
    await using world = await start(shop(recorder))
    during(recorder, name, () => fault(world))
    // The first activity runs beside the call that starts it, so a restart may fail that call too.
    for (const request of [order, approve(Order, "yes")]) {
      if (typeof await world.call(request) === "number") await world.call(request)
    }
    await world.advance(2 * day)
    await expectShipped(world, recorder, 1)
  }
}

export const scenarios: Readonly<Record<string, () => Promise<void>>> = {
  "restarts": () =>
    interruptEach((world) => Effect.andThen(Effect.sync(() => void world.restart("app")), Effect.never)),
  "timeouts": () => interruptEach(() => Effect.never),
  "an outage of two days": async () => {
    const recorder = new Recorder()
    await using world = await start(shop(recorder), { jobs: { attempts: 1 } })
    during(recorder, "ship", () => Effect.sync(() => world.failStore()))
    await world.call(Effect.andThen(order, approve(Order, "yes")))
    await world.advance(2 * day)
    world.restoreStore()
    await world.advance(2 * day)
    await expectShipped(world, recorder, 1)
  },
  "ten minutes of activities": async () => {
    const recorder = new Recorder()
    recorder.during = () => Effect.sleep("10 seconds")
    const names = Array.from({ length: 120 }, (_, index) => `step ${index}`)
    await using world = await start(
      Order.toLayer(() => Effect.as(Effect.forEach(names, recorder.act, { concurrency: 2 }), "done"))
    )
    await world.call(order)
    await world.advance("10 minutes")
    assert.deepEqual([await world.status(Order), recorder.events], ["done", names])
    assert.deepEqual(world.jobs().filter(({ attempts }) => attempts > 1), [])
  }
}
