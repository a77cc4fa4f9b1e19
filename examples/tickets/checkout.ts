// The workflows. The store decides an order's state, and a signal only ends a wait early.
import { type Duration, Effect, Layer, Option, Schema } from "effect"
import { Activity, DurableClock, DurableDeferred, Workflow } from "effect/workflow"
import { Cart, hold, move, Orders, State, Users } from "./shop.ts"

export const Checkout = Workflow.make("Checkout", { payload: Cart, idempotencyKey: ({ id }) => id })
export const Refund = Workflow.make("Refund", { payload: { payment: Schema.String }, idempotencyKey: (_) => _.payment })

export const Paid = DurableDeferred.make("Paid")
export const Returned = DurableDeferred.make("Returned")

// Stands in for your mail and payment providers. An activity can run twice, so they must ignore a repeat of `key`.
const send = (key: string, text: string) => Effect.log(`${key}: ${text}`)

const Progress = Schema.Struct({ state: State, payment: Schema.optional(Schema.String) })

// An outage of the store repeats a step, and does not fail it.
const step = <E, R>(name: string, execute: Effect.Effect<typeof Progress.Type, E, R>) =>
  Activity.make({ name, success: Progress, execute: Effect.orDie(execute) })

const wait = (name: string, signal: typeof Paid, duration: Duration.Input) =>
  DurableDeferred.raceAll({
    name,
    success: Schema.Void,
    error: Schema.Never,
    effects: [DurableDeferred.await(signal), DurableClock.sleep({ name, duration })]
  })

const remind = Effect.fnUntraced(function*(id: string) {
  const order = Option.getOrThrow(yield* Orders.get(id))
  const { email } = Option.getOrThrow(yield* Users.get(order.user))
  if (order.state === "held") yield* send(`remind ${id}`, `${email} has one more day to pay`)
  return order
})

const checkout = Checkout.toLayer(Effect.fnUntraced(function*(cart) {
  const { id } = cart
  if ((yield* step("hold", hold(cart))).state === "rejected") return

  yield* wait("first day", Paid, "1 day")
  yield* step("remind", remind(id))
  yield* wait("second day", Paid, "1 day")
  if ((yield* step("expire", move(id, "held", { state: "expired" }))).state === "expired") return

  yield* wait("returns", Returned, "30 days")
  const { payment = "", state } = yield* step("close", move(id, "paid", { state: "final" }))
  if (state === "returned") yield* Refund.execute({ payment })
}))

const refund = Refund.toLayer(({ payment }) =>
  Activity.make({ name: "refund", execute: send(`refund ${payment}`, "sent") })
)

export const workflows = Layer.merge(checkout, refund)

export const signal = (deferred: typeof Paid, payload: typeof Cart.Type) =>
  Effect.flatMap(
    DurableDeferred.tokenFromPayload(deferred, { workflow: Checkout, payload }),
    (token) => DurableDeferred.succeed(deferred, { token, value: undefined })
  )
