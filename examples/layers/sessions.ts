// A session store that needs no database. A login on one member works on all of them, and survives deploys.
//   export SHOAL_JOIN=127.0.0.1:7946 SHOAL_LOG_LEVEL=warn
//   for n in 6 7 8; do SHOAL_NAME=m$n SHOAL_BIND=127.0.0.1:794$n PORT=300$n node sessions.ts & done
//   token=$(curl -X POST localhost:3006/login/ada); curl localhost:3008/me -H "Authorization: Bearer $token"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Config, Context, Effect, identity, Layer, Option, Schema } from "effect"
import { HttpRouter, HttpServerRequest, HttpServerResponse } from "effect/http"
import { randomUUID } from "node:crypto"
import { createServer } from "node:http"
import { Handover, NodeMember, Roles } from "shoal"

const Session = Schema.Struct({ user: Schema.String })

class Sessions extends Context.Service<Sessions, Handover.SharedMap<typeof Session.Type>>()("Sessions") {}

const respond = (status: number, text = "") => HttpServerResponse.text(text, { status })
const unavailable = Effect.catch((error: Error) => Effect.as(Effect.logWarning(error.message), respond(503)))
const bearer = HttpServerRequest.HttpServerRequest.useSync(({ headers }) => headers["authorization"]?.slice(7) ?? "")

const routes = HttpRouter.use(Effect.fnUntraced(function*(router) {
  const sessions = yield* Sessions
  const ttl = yield* Config.withDefault(Config.Duration("SESSION_TTL"), "30 minutes" as const)

  // A real app checks a password first.
  const login = Effect.gen(function*() {
    const [{ user = "" }, token] = [yield* HttpRouter.params, randomUUID()]
    yield* sessions.set(token, { user }, { ttl })
    return respond(200, token)
  })
  const me = Effect.gen(function*() {
    const token = yield* bearer
    const local = yield* sessions.get(token)
    // A login on another member may still be on its way here, so ask the master before turning the user away.
    const session = Option.isSome(local) ? local : yield* sessions.update(token, identity)
    return Option.isSome(session) ? respond(200, session.value.user) : respond(401)
  })
  const logout = Effect.as(Effect.flatMap(bearer, sessions.remove), respond(204))

  yield* router.add("POST", "/login/:user", unavailable(login))
  yield* router.add("GET", "/me", unavailable(me))
  yield* router.add("POST", "/logout", unavailable(logout))
  yield* router.add("GET", "/ready", Effect.map(sessions.isReady, (isReady) => respond(isReady ? 200 : 503)))
}))

HttpRouter.serve(routes, { disableLogger: true }).pipe(
  Layer.provide(NodeHttpServer.layerConfig(createServer, { port: Config.withDefault(Config.Port("PORT"), 3000) })),
  Layer.provide(Handover.layerMap(Sessions, { schema: Session })),
  Layer.provide(Roles.layerWith({ group: "sessions" })),
  Layer.provide(NodeMember.layerFromEnv),
  Layer.launch,
  NodeRuntime.runMain
)
