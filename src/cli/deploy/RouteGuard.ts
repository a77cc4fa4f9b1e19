/** Asks a function's live version which of its routes have loaded, so that a deploy can require the same of the next. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as Routing from "../../bundler/Routing.ts"
import * as RouterLink from "../../contract/protocol/RouterLink.ts"
import * as Target from "../../contract/protocol/Target.ts"
import * as AdminDomain from "../client/AdminDomain.ts"
import * as Client from "../client/Client.ts"
import * as LiveSettings from "./LiveSettings.ts"

/** Covers a cold start. */
const timeout = "1 minute"
const isKeys = Schema.is(Schema.Array(Schema.String))

const ask = Effect.fnUntraced(function*(server: URL, name: string) {
  const request: Client.Request = { method: "OPTIONS", path: Target.prefix + name + RouterLink.loadedPath }
  const reply = yield* (yield* AdminDomain.is(server))
    ? AdminDomain.call(server, request)
    : Client.open(server, request)
  const { body } = yield* Client.read(reply, 2 ** 20)
  return RouterLink.loadedHeader in reply.headers ? Option.filter(Client.parseJson(body), isKeys) : Option.none()
})

/** If the live version does not say, every route is required. */
export const read = Effect.fnUntraced(function*(server: URL, name: string, accepted: ReadonlyArray<string>) {
  if (accepted.includes("all") || (yield* LiveSettings.read(server, name)) === undefined) return undefined
  const loaded = yield* Effect.orElseSucceed(Effect.timeout(ask(server, name), timeout), () => Option.none())
  const paths = accepted.map((each) => each.replace(/^\.\//, ""))
  return { loaded: Option.getOrUndefined(loaded), accepted: paths } satisfies Routing.Guard
})
