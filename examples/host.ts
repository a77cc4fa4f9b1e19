// host.ts: embeds a node that runs the cluster's functions
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect } from "effect"
import { FetchHttpClient, HttpClient } from "effect/http"
import { Catalog, Node } from "shoal"

const greet = `export default (request) => new Response("Hello, " + new URL(request.url).searchParams.get("name"))`

const program = Effect.gen(function*() {
  const { deploy } = yield* Catalog.Catalog
  yield* deploy({ name: "greet", bundle: new TextEncoder().encode(greet) })
  const response = yield* HttpClient.get("http://127.0.0.1:8080/function/greet?name=Ada")
  yield* Console.log(yield* response.text)
})

program.pipe(Effect.provide([Node.layer({ name: "n1" }), FetchHttpClient.layer]), NodeRuntime.runMain)
