// A ticket shop. Run it with `WEBHOOK_SECRET=test shoal dev`. It has no sign-in: a user's random ID is their password.
import { Config, Effect, Layer, Option, Redacted, Schema, Stream } from "effect"
import { HttpRouter, type HttpServerRequest, HttpServerResponse } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiError, HttpApiGroup } from "effect/http-api"
import { hash } from "node:crypto"
import { Functions } from "shoal"
import { Checkout, GiveBack, Refund, signalPaid, workflows } from "./checkout.ts"
import { page } from "./page.ts"
import {
  Cart,
  Halls,
  hold,
  Id,
  move,
  newestOrders,
  Orders,
  Seats,
  signUp,
  State,
  User,
  Users,
  watchOrders
} from "./shop.ts"

const { Conflict, NotFound, Unauthorized } = HttpApiError
const Receipt = Schema.Struct({ id: Id, seats: Seats, state: State })
const Return = Schema.Struct({ id: Id, user: Id })
const Payment = Schema.Struct({ order: Id, payment: Schema.String.check(Schema.isBetweenLength(1, 100)) })

export const Api = HttpApi.make("tickets").add(
  HttpApiGroup.make("shop", { topLevel: true }).add(
    HttpApiEndpoint.post("signUp", "/users", { payload: User, error: Conflict }),
    HttpApiEndpoint.post("order", "/orders", { payload: Cart, success: Receipt, error: [NotFound, Conflict] }),
    HttpApiEndpoint.get("orders", "/orders", { headers: { user: Id }, success: Schema.Array(Receipt) }),
    HttpApiEndpoint.post("giveBack", "/returns", { payload: Return, success: Receipt, error: NotFound }),
    HttpApiEndpoint.post("pay", "/payments", {
      headers: { secret: Schema.String },
      payload: Payment,
      error: [NotFound, Unauthorized]
    })
  )
)

const found = <A, E, R>(read: Effect.Effect<Option.Option<A>, E, R>) =>
  Effect.flatMap(Effect.orDie(read), Effect.fromOption(() => new NotFound()))

// The workflow starts first, and holds the seats too. If this request stops halfway, the order still expires.
const order = Effect.fnUntraced(function*(cart: typeof Cart.Type) {
  yield* found(Users.get(cart.user))
  if (Option.isNone(yield* Effect.orDie(Orders.get(cart.id)))) yield* Checkout.execute(cart, { discard: true })
  const order = yield* Effect.orDie(hold(cart))
  return order.user === cart.user ? order : yield* new Conflict()
})

const giveBack = Effect.fnUntraced(function*({ id, user }: typeof Return.Type) {
  const order = yield* found(Effect.map(Orders.get(id), Option.filter((order) => order.user === user)))
  if (order.state !== "paid") return order

  yield* GiveBack.execute({ id }, { discard: true })
  return yield* Effect.orDie(move(id, "paid", { state: "returned" }))
})

// The provider gives each payment its own ID, and retries the webhook. A late or second payment is refunded.
const pay = Effect.fnUntraced(function*(secret: string, { order: id, payment }: typeof Payment.Type) {
  const expected = Redacted.value(yield* Effect.orDie(Config.Redacted("WEBHOOK_SECRET")))
  if (hash("sha256", secret) !== hash("sha256", expected)) return yield* new Unauthorized()

  yield* found(Orders.get(id))
  const order = yield* Effect.orDie(move(id, "held", { state: "paid", payment }))
  yield* order.payment === payment ? signalPaid(order) : Refund.execute({ payment }, { discard: true })
})

const api = HttpApiBuilder.group(Api, "shop", (handlers) =>
  handlers
    .handle(
      "signUp",
      ({ payload }) => Effect.flatMap(Effect.orDie(signUp(payload)), (ok) => ok ? Effect.void : new Conflict())
    )
    .handle("order", ({ payload }) => order(payload))
    .handle("orders", ({ headers }) => Effect.orDie(newestOrders(headers.user)))
    .handle("giveBack", ({ payload }) => giveBack(payload))
    .handle("pay", ({ headers, payload }) => pay(headers.secret, payload)))

const seatEvents = Stream.map(
  Halls.watch("main"),
  (taken) => `retry: 250\ndata: ${JSON.stringify(Option.getOrElse(taken, () => []))}\n\n`
)
const encodeReceipts = Schema.encodeSync(Schema.fromJsonString(Schema.Array(Receipt)))
const orderEvents = (user: string) =>
  Stream.map(watchOrders(user), (orders) => `event: orders\ndata: ${encodeReceipts(orders)}\n\n`)

// One stream carries the seat map and the user's orders, because a browser opens only six connections to a host.
const live = Effect.fnUntraced(function*({ cookies: { user } }: HttpServerRequest.HttpServerRequest) {
  const events = Schema.is(Id)(user) ? Stream.merge(seatEvents, orderEvents(user)) : seatEvents
  const body = Stream.provideContext(Stream.encodeText(events), yield* Effect.context<Functions.Platform>())
  return HttpServerResponse.stream(body, { contentType: "text/event-stream" })
})

export default Functions.run(
  Layer.mergeAll(
    Functions.layerApi(Api, api),
    HttpRouter.add("GET", "/", HttpServerResponse.html(page)),
    HttpRouter.add("GET", "/seats", live),
    workflows
  ).pipe(Layer.provideMerge(Functions.layerWorkflows("FLOWS")))
)
