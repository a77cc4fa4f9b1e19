/** Starts the workflows `from` to `to`, each of which sleeps for 20 days. */
import { Effect, Layer, Schema } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
import { DurableClock, Workflow } from "effect/workflow"
import { Functions } from "shoal"

const Sleeper = Workflow.make("Sleeper", { payload: { id: Schema.Int }, idempotencyKey: ({ id }) => String(id) })
const sleeper = Sleeper.toLayer(() => DurableClock.sleep({ name: "sleep", duration: "20 days" }))

const start = Effect.gen(function*() {
  const { from, to } = yield* HttpRouter.params
  const ids = Array.from({ length: Number(to) - Number(from) }, (_, index) => Number(from) + index)
  yield* Effect.forEach(ids, (id) => Sleeper.execute({ id }, { discard: true }), { concurrency: 128, discard: true })
  return HttpServerResponse.text("started")
})

export default Functions.run(
  Layer.merge(sleeper, HttpRouter.add("POST", "/:from/:to", start)).pipe(
    Layer.provideMerge(Functions.layerWorkflows("FLOWS"))
  )
)
