import { Cause, Effect, Layer, Option, Schema } from "effect"
import { FetchHttpClient, HttpClient, HttpRouter, HttpServerResponse } from "effect/http"
import { KeyValueStore } from "effect/persistence"
import { Functions, Job, KvNamespace, KvStore } from "shoal"

const Counts = KvNamespace.counters("DATA")
const Flaky = Job.make("flaky", { payload: Schema.Struct({ failures: Schema.Int, at: Schema.Date }) })
const steady = { failures: 0, at: new Date(7) }
const many = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.replicateEffect(effect, 300, { concurrency: "unbounded" })

const route = <A, E, R>(path: `/${string}`, effect: Effect.Effect<A, E, R>) =>
  HttpRouter.add("POST", path, Effect.map(effect, (value) => HttpServerResponse.jsonUnsafe(value ?? null)))

export default Functions.run(Layer.mergeAll(
  route("/die", Effect.withSpan(Effect.die(new Error("no mail server")), "sendMail")),
  route("/log", Effect.andThen(Effect.logWarning("stock is low"), Effect.logError("card declined"))),
  route(
    "/count/:key",
    Effect.flatMap(HttpRouter.params, ({ key = "" }) => Effect.map(Counts.get(key), Option.getOrNull))
  ),
  route(
    "/flaky/:failures",
    Effect.flatMap(HttpRouter.params, ({ failures }) => Flaky.enqueue({ failures: Number(failures), at: new Date(7) }))
  ),
  route(
    "/reconsider",
    Effect.gen(function*() {
      const id = yield* Flaky.enqueue(steady, { delay: "1 day", idempotencyKey: "✓ 7" })
      return { id, state: Option.getOrNull(yield* Flaky.cancel(id)) }
    })
  ),
  route("/old", Job.make("flaky", { payload: Schema.Struct({ failures: Schema.Int }) }).enqueue({ failures: 0 })),
  route("/unknown", Job.make("unknown", { payload: Schema.Void }).enqueue()),
  route(
    "/errors",
    Effect.all([
      Effect.flip(Job.make("a", { payload: Schema.Int, function: "absent" }).enqueue(1)),
      Effect.flip(Flaky.enqueue({ failures: 0, at: new Date(7) }, { delay: "31 days" })),
      Effect.flip(KvNamespace.counters("OTHER").get("a")),
      Effect.flip(
        Effect.andThen(KvNamespace.make("DATA", Schema.String).set("text", "hunter2"), Counts.update("text", () => 1))
      )
    ])
  ),
  route(
    "/contend",
    Effect.gen(function*() {
      const results = yield* many(Counts.update("hot", (count) => Option.getOrElse(count, () => 0) + 1))
      const modify = KeyValueStore.KeyValueStore.use((store) => store.modify("hot", (text) => String(Number(text) + 1)))
      yield* many(Effect.provide(modify, KvStore.layer("DATA")))
      return new Set(results).size
    })
  ),
  route(
    "/nested",
    Functions.Platform.use(({ server }) =>
      Effect.flatMap(HttpClient.get(`${server}/function/plain/trace`), ({ json }) => json)
    ).pipe(Effect.withSpan("inner"))
  ),
  Flaky.toLayer(({ at, failures }, { attempt, id }) =>
    Effect.andThen(
      attempt <= failures ? Effect.fail(new Cause.TimeoutError("not yet")) : Effect.void,
      Counts.set(id, at.getTime())
    )
  ),
  Functions.layerScheduled(() => Counts.set("ran", 1)),
  Layer.effectDiscard(Effect.addFinalizer(() => Effect.orDie(Effect.delay(Counts.increment("closed"), 50)))),
  FetchHttpClient.layer
))
