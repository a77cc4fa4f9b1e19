/** Finds a node to fail over to when a long-running command loses its connection. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Schemas from "../../platform/api/Schemas.ts"
import { Session } from "../Session.ts"
import * as AdminClient from "./AdminClient.ts"
import * as Client from "./Client.ts"
import { pick } from "./Responses.ts"

const Addresses = Schema.Array(Schema.Struct({
  status: Schema.String,
  metadata: Schema.NullOr(pick(Schemas.Member.fields.metadata.members[0], "http"))
}))

/** The nodes' addresses mean nothing on this side of a tunnel. Instead, each new connection to it reaches a ready node. */
const isTunneled = Effect.map(Effect.serviceOption(Session), Option.exists(({ tunnel }) => tunnel !== undefined))

/** Lists the URLs of the other live nodes known to `server`. */
export const discover = (server: URL) =>
  Effect.gen(function*() {
    if (yield* isTunneled) return [server]
    const members = yield* AdminClient.call(server, "GET /system/members", { reads: Addresses, timeout: "2 seconds" })
    return members.flatMap(({ metadata, status }) => {
      const address = `${server.protocol}//${metadata?.http ?? ""}`
      return status === "alive" && metadata !== null && URL.canParse(address) ? [new URL(address)] : []
    }).filter(({ host }) => host !== server.host)
  }).pipe(Effect.orElseSucceed((): ReadonlyArray<URL> => []))

/** Returns the first server that is ready. */
export const findReady = (servers: ReadonlyArray<URL>): Effect.Effect<Option.Option<URL>> =>
  Effect.findFirst(servers, isReady)

/** Closes its connection, which may be an old one to a node that is leaving. */
const readiness = { method: "GET", path: "/readyz", headers: { connection: "close" } } as const

const isReady = (server: URL) =>
  isTunneled.pipe(
    Effect.flatMap((isSlow) => Client.call(server, readiness, isSlow ? "1 minute" : "2 seconds")),
    Effect.match({ onFailure: () => false, onSuccess: ({ status }) => status === 200 })
  )
