import { Effect, Layer, Schema } from "effect"
import { Activity, DurableClock, DurableDeferred, Workflow } from "effect/workflow"
import { Functions, Job } from "shoal"

const Id = Schema.Struct({ id: Schema.String })

export const Order = Workflow.make("Order", { payload: Id, error: Schema.String, idempotencyKey: ({ id }) => id })
const Shipped = DurableDeferred.make("Shipped")

// An activity's result is recorded, so a replay skips it. Put your own calls here.
const step = (name: string, id: string) => Activity.make({ name, execute: Effect.log(`${name} ${id}`) })

const order = Order.toLayer(Effect.fnUntraced(function*({ id }) {
  yield* Order.withCompensation(step("charge", id), () => step("refund", id))

  const hasShipped = yield* DurableDeferred.raceAll({
    name: "shipping",
    success: Schema.Boolean,
    error: Schema.Never,
    effects: [
      Effect.as(DurableDeferred.await(Shipped), true),
      Effect.as(DurableClock.sleep({ name: "deadline", duration: "30 days" }), false)
    ]
  })
  if (!hasShipped) return yield* Effect.fail("never shipped")

  yield* DurableClock.sleep({ name: "delivery", duration: "7 days" })
  return yield* step("survey", id)
}))

// A route could do the same. Jobs let a function without Effect start and signal the workflow.
const place = Job.make("place", { payload: Id }).toLayer((payload) => Order.execute(payload, { discard: true }))
const ship = Job.make("ship", { payload: Id }).toLayer((payload) =>
  Effect.flatMap(
    DurableDeferred.tokenFromPayload(Shipped, { workflow: Order, payload }),
    (token) => DurableDeferred.succeed(Shipped, { token, value: undefined })
  )
)

export default Functions.run(
  Layer.mergeAll(order, place, ship).pipe(Layer.provideMerge(Functions.layerWorkflows("FLOWS")))
)
