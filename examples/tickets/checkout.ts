// The workflows. The store decides an order's state, and a signal only ends a wait early.
import { type Duration, Effect, Layer, Option, Schema } from "effect"
import { Activity, DurableClock, DurableDeferred, Workflow } from "effect/workflow"
import { Cart, hold, Id, move, Orders, State, Users } from "./shop.ts"

export const Checkout = Workflow.make("Checkout", { payload: Cart, idempotencyKey: ({ id }) => id })
export const GiveBack = Workflow.make("GiveBack", { payload: { id: Id }, idempotencyKey: ({ id }) => id })
export const Refund = Workflow.make("Refund", { payload: { payment: Schema.String }, idempotencyKey: (_) => _.payment })

const Paid = DurableDeferred.make("Paid")

// Stands in for your mail and payment providers. An activity can run twice, so they must ignore a repeat of `key`.
const send = (key: string, text: string) => Effect.log(`${key}: ${text}`)

const Progress = Schema.Struct({ state: State, payment: Schema.optional(Schema.String) })

// An outage of the store repeats a step, and does not fail it.
const step = <E, R>(name: string, execute: Effect.Effect<typeof Progress.Type, E, R>) =>
  Activity.make({ name, success: Progress, execute: Effect.orDie(execute) })

const awaitPayment = (name: string, duration: Duration.Input) =>
  DurableDeferred.raceAll({
    name,
    success: Schema.Void,
    error: Schema.Never,
    effects: [DurableDeferred.await(Paid), DurableClock.sleep({ name, duration })]
  })

const remind = Effect.fnUntraced(function*(id: string) {
  const order = Option.getOrThrow(yield* Orders.get(id))
  const { email } = Option.getOrThrow(yield* Users.get(order.user))
  if (order.state === "held") yield* send(`remind ${id}`, `${email} has one more day to pay`)
  return order
})

const checkout = Checkout.toLayer(Effect.fnUntraced(function*(cart) {
  const { id } = cart
  const expire = step("expire", move(id, "held", { state: "expired" }))
  // The compensation frees the seats if an operator cancels the workflow.
  const placed = yield* Checkout.withCompensation(step("hold", hold(cart)), () => Effect.asVoid(expire))
  if (placed.state === "rejected") return

  yield* awaitPayment("first day", "1 day")
  yield* step("remind", remind(id))
  yield* awaitPayment("second day", "1 day")
  if ((yield* expire).state === "expired") return

  yield* DurableClock.sleep({ name: "returns", duration: "30 days" })
  yield* step("close", move(id, "paid", { state: "final" }))
}))

const giveBack = GiveBack.toLayer(Effect.fnUntraced(function*({ id }) {
  const { payment = "", state } = yield* step("return", move(id, "paid", { state: "returned" }))
  if (state === "returned") yield* Refund.execute({ payment })
}))

const refund = Refund.toLayer(({ payment }) =>
  Activity.make({ name: "refund", execute: send(`refund ${payment}`, "sent") })
)

export const workflows = Layer.mergeAll(checkout, giveBack, refund)

export const signalPaid = (payload: typeof Cart.Type) =>
  Effect.flatMap(
    DurableDeferred.tokenFromPayload(Paid, { workflow: Checkout, payload }),
    (token) => DurableDeferred.succeed(Paid, { token, value: undefined })
  )
