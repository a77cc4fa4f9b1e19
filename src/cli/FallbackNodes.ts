/** Finds a node to fail over to when a long-running command loses its connection. */
import * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Schemas from "../admin/Schemas.ts"
import * as AdminClient from "./AdminClient.ts"
import * as Client from "./Client.ts"
import { pick } from "./Responses.ts"

const Addresses = Schema.Array(Schema.Struct({
  status: Schema.String,
  metadata: Schema.NullOr(pick(Schemas.Member.fields.metadata.members[0], "http"))
}))

/** Lists the URLs of the other live nodes known to `server`. */
export const discover = (server: URL) =>
  Effect.gen(function*() {
    const members = yield* AdminClient.call(server, "GET /system/members", { reads: Addresses, timeout: "2 seconds" })
    return members.flatMap(({ metadata, status }) => {
      const address = `${server.protocol}//${metadata?.http ?? ""}`
      return status === "alive" && metadata !== null && URL.canParse(address) ? [new URL(address)] : []
    }).filter(({ host }) => host !== server.host)
  }).pipe(Effect.orElseSucceed((): ReadonlyArray<URL> => []))

/** Returns the first server that is ready. */
export const findReady = (servers: ReadonlyArray<URL>): Effect.Effect<Option.Option<URL>> =>
  Effect.findFirst(servers, isReady)

const isReady = (server: URL) =>
  Effect.match(Client.call(server, { method: "GET", path: "/readyz" }, "2 seconds"), {
    onFailure: () => false,
    onSuccess: ({ status }) => status === 200
  })
