/** Finds the nodes that the key-value store cannot do without. */
import * as Effect from "effect/Effect"
import { Engine, Status } from "../../platform/api/KvSchemas.ts"
import * as AdminClient from "./AdminClient.ts"

const timeout = "10 seconds"

/** Returns the only node with a complete copy, or else the missing holders. An agent refuses the request, and has no store. */
export const find = Effect.fnUntraced(function*(server: URL) {
  const { holders } = yield* AdminClient.call(server, "GET /system/kv", { reads: Status, timeout })
  const complete = holders.filter(({ state }) => state === "primary" || state === "current")
  if (holders.length === 0 || complete.length > 1) return []
  const engine = yield* AdminClient.call(server, "GET /system/kv/engine", { reads: Engine, timeout })
  const needed = complete.length === 1 ? complete : holders.filter(({ state }) => state === "missing")
  return engine.name === "embedded" ? needed.map(({ node }) => node) : []
}, Effect.catchIf(({ answer }) => answer !== undefined && answer["reason"] !== "unavailable", () => Effect.succeed([])))

/** Returns the node that a store with two holders stops without. It only adds to a message, so it gives up on any error. */
export const findTiebreaker = Effect.fnUntraced(function*(server: URL) {
  const { tiebreaker } = yield* AdminClient.call(server, "GET /system/kv", { reads: Status, timeout })
  if (typeof tiebreaker !== "string") return undefined
  const engine = yield* AdminClient.call(server, "GET /system/kv/engine", { reads: Engine, timeout })
  return engine.name === "embedded" ? tiebreaker : undefined
}, Effect.orElseSucceed(() => undefined))

export const describe = (node: string): string => `${node} has the last copy of the key-value store`
