import { Effect, Layer } from "effect"
import { HttpRouter, HttpServerRequest, HttpServerResponse } from "effect/http"
import { Functions } from "shoal"
import { layer, Steps } from "./workflow.js"

const execute = Effect.gen(function*() {
  const payload = yield* (yield* HttpServerRequest.HttpServerRequest).json
  return HttpServerResponse.jsonUnsafe(yield* Steps.execute(payload))
})

export default Functions.run(
  Layer.merge(layer, HttpRouter.add("POST", "/", execute)).pipe(Layer.provideMerge(Functions.layerWorkflows("FLOWS")))
)
