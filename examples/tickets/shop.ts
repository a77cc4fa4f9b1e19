// The shop's data. Each change is one transaction, and is safe to repeat.
import { DateTime, Effect, Option, Schema, Stream } from "effect"
import { KvNamespace } from "shoal"

export const Id = Schema.String.check(Schema.isUUID())
const Seat = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 200 }))
export const Seats = Schema.Array(Seat).check(Schema.isBetweenLength(1, 8), Schema.isUnique())

export const User = Schema.Struct({
  id: Id,
  email: Schema.String.check(Schema.isMaxLength(254), Schema.isPattern(/^[!-?A-~]+@[\w.-]+$/))
})
export const Cart = Schema.Struct({ id: Id, user: Id, seats: Seats })

// An order is `held` and then `paid` and `final`, unless it is `rejected`, `expired` or `returned`.
export const State = Schema.Literals(["held", "paid", "final", "rejected", "expired", "returned"])
const Order = Schema.Struct({ ...Cart.fields, state: State, payment: Schema.optional(Schema.String) })
type Order = typeof Order.Type

const table = <A>(prefix: string, schema: Schema.Codec<A, unknown>) => KvNamespace.make("SHOP", schema, { prefix })

export const Users = table("user/", User)
export const Orders = table("order/", Order)
const Owners = table("email/", Id)
const History = table("history/", Id)
// One key lists all taken seats, so that a page can watch it.
export const Halls = table("hall/", Schema.Array(Seat))
// A watch follows one key, so this one is written with each change to any of a user's orders.
const LastChanged = table("changed/", Id)

const transaction = <A, E, R>(effect: Effect.Effect<A, E, R>) => KvNamespace.transaction("SHOP", effect)
const takenSeats = Effect.map(Halls.get("main"), Option.getOrElse((): ReadonlyArray<number> => []))
const save = (order: Order) => Effect.andThen(Orders.set(order.id, order), LastChanged.set(order.user, order.id))

// Returns false if the address has another user, or the user has another address.
export const signUp = Effect.fnUntraced(function*({ email, id }: typeof User.Type) {
  const owner = yield* Owners.get(email.toLowerCase())
  if (Option.isSome(owner)) return owner.value === id
  if (Option.isSome(yield* Users.get(id))) return false

  yield* Owners.set(email.toLowerCase(), id)
  yield* Users.set(id, { id, email })
  return true
}, transaction)

// Holds all of the seats, or none. A repeat gets the first result.
export const hold = Effect.fnUntraced(function*(cart: typeof Cart.Type) {
  const existing = yield* Orders.get(cart.id)
  if (Option.isSome(existing)) return existing.value

  const taken = yield* takenSeats
  const isFree = cart.seats.every((seat) => !taken.includes(seat))
  const order: Order = { ...cart, state: isFree ? "held" : "rejected" }
  if (isFree) yield* Halls.set("main", [...taken, ...cart.seats])
  yield* save(order)
  yield* History.set(`${order.user}/${DateTime.formatIso(yield* DateTime.now)}/${order.id}`, order.id)
  return order
}, transaction)

// Changes an order if it is in the state `from`, and returns it either way.
export const move = Effect.fnUntraced(
  function*(id: string, from: Order["state"], to: Pick<Order, "payment" | "state">) {
    const order = Option.getOrThrow(yield* Orders.get(id))
    if (order.state !== from) return order

    if (to.state === "expired" || to.state === "returned") {
      yield* Halls.set("main", (yield* takenSeats).filter((seat) => !order.seats.includes(seat)))
    }
    yield* save({ ...order, ...to })
    return { ...order, ...to }
  },
  transaction
)

export const newestOrders = (user: string) =>
  Stream.runCollect(History.entries(`${user}/`, { reverse: true, limit: 20 })).pipe(
    Effect.flatMap((entries) => Orders.getAll(entries.map(([, id]) => id))),
    Effect.map((orders) => orders.flatMap(Option.toArray))
  )

export const watchOrders = (user: string) => Stream.mapEffect(LastChanged.watch(user), () => newestOrders(user))
