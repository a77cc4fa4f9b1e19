// An HTTP service with a rate limit and a lease that hold across its members, without Redis.
//   export SHOAL_JOIN=127.0.0.1:7946,127.0.0.1:7947 SHOAL_LOG_LEVEL=warn
//   for n in 6 7 8; do SHOAL_NAME=m$n SHOAL_BIND=127.0.0.1:794$n PORT=300$n node quota.ts & done
//   curl localhost:3006/search/ada; curl -X POST localhost:3007/export & curl -X POST localhost:3008/export
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Clock, Config, Context, Effect, Layer, Option, Schema } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
import { RateLimiter } from "effect/persistence"
import { randomUUID } from "node:crypto"
import { createServer } from "node:http"
import { NodeMember, Roles, SharedMap, SharedStores } from "shoal"

class Leases extends Context.Service<Leases, SharedMap.SharedMap<string>>()("Leases") {}

/** Runs `work` unless the lease is taken. The lease outlasts the work's timeout, and expires if its holder crashes. */
const withLease = <A>({ transact }: Leases["Service"], name: string, work: Effect.Effect<A>) =>
  Effect.suspend(() => {
    const holder = randomUUID()
    const take = SharedMap.set(holder, { ttl: "10 seconds" })
    return Effect.acquireUseRelease(
      transact(name, (lease) => Option.isNone(lease) ? [true, take] : [false, SharedMap.keep]),
      (isHeld) => isHeld ? Effect.asSome(Effect.timeout(work, "5 seconds")) : Effect.succeedNone,
      (isHeld) =>
        !isHeld ? Effect.void : transact(name, (lease) => [
          undefined,
          Option.exists(lease, ({ value }) => value === holder) ? SharedMap.remove : SharedMap.keep
        ]).pipe(Effect.ignore({ log: "Warn" }))
    )
  })

const respond = (status: number, text = "") => HttpServerResponse.text(text, { status })
const unavailable = (error: Error) => Effect.as(Effect.logWarning(error.message), respond(503))

const routes = HttpRouter.use(Effect.fnUntraced(function*(router) {
  const limiter = yield* RateLimiter.RateLimiter
  const leases = yield* Leases
  const limit = yield* Config.withDefault(Config.Int("LIMIT"), 5)
  const window = yield* Config.withDefault(Config.Duration("WINDOW"), "1 minute" as const)

  const search = Effect.flatMap(HttpRouter.params, ({ user = "" }) => limiter.consume({ key: user, limit, window }))
    .pipe(
      Effect.map(({ remaining }) => respond(200, String(remaining))),
      Effect.catch((error) =>
        error.reason._tag === "RateLimitExceeded" ? Effect.succeed(respond(429)) : unavailable(error)
      )
    )

  // A stand-in for work that must not run twice at once. It reports when it ran.
  const exportData = Effect.gen(function*() {
    const start = yield* Clock.currentTimeMillis
    yield* Effect.sleep("200 millis")
    return JSON.stringify({ start, end: yield* Clock.currentTimeMillis })
  })
  const exportOnce = withLease(leases, "export", exportData).pipe(
    Effect.map(Option.match({ onNone: () => respond(409), onSome: (report) => respond(200, report) })),
    Effect.catch(unavailable)
  )

  yield* router.add("GET", "/search/:user", search)
  yield* router.add("POST", "/export", exportOnce)
  const readiness = Effect.all([leases.isReady, SharedStores.isReady])
  yield* router.add("GET", "/ready", Effect.map(readiness, (all) => respond(all.includes(false) ? 503 : 200)))
}))

HttpRouter.serve(routes, { disableLogger: true }).pipe(
  Layer.provide(NodeHttpServer.layerConfig(createServer, { port: Config.withDefault(Config.Port("PORT"), 3000) })),
  Layer.provide(RateLimiter.layer),
  Layer.provide(SharedStores.layerRateLimiterStore()),
  Layer.provide(SharedMap.layer(Leases, { schema: Schema.String })),
  Layer.provide(Roles.layer),
  Layer.provide(NodeMember.layerFromEnv),
  Layer.launch,
  NodeRuntime.runMain
)
