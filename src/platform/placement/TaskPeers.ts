/** Coordinates tasks between nodes: it collects their status, restarts a function on them, and ensures that only one of
 * them runs a function's release command at a time. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type { Restarted, Status } from "./TaskStatus.ts"

export interface TaskPeers {
  /** Queries every other active node. `status` is undefined if a node did not respond. */
  readonly others: (
    name: string
  ) => Effect.Effect<ReadonlyArray<{ readonly id: string; readonly status: Status | undefined }>>
  /** Returns undefined if the node did not respond. */
  readonly restart: (id: string, name: string) => Effect.Effect<Restarted | undefined>
}

/** The release lock was not acquired, so nothing ran. Retry once the other deploy has finished, or once the node
 * responds or has been declared dead. */
export class NotLocked extends Schema.TaggedError<NotLocked>()("NotLocked", {
  node: Schema.String,
  reason: Schema.Literals(["held", "silent"])
}) {}

/** Enough attempts for the cluster to detect that an unresponsive node has failed. */
const maxAttempts = 50

/** Holds a function's release lock until the scope closes.
 *
 * A node publishes its claim before it reads the other nodes' claims, and proceeds only if there are none. Of two
 * concurrent requests, the node with the higher ID withdraws. Claims are kept in memory, so they end with their node. */
export const lock = Effect.fnUntraced(function*(
  { claims, peers, self }: {
    readonly claims: Map<string, NonNullable<Status["claim"]>>
    readonly peers: Pick<TaskPeers, "others">
    readonly self: string
  },
  name: string
): Effect.fn.Return<void, NotLocked, Scope.Scope> {
  yield* Effect.acquireRelease(
    Effect.suspend(() =>
      claims.has(name) ? new NotLocked({ node: self, reason: "held" }) : Effect.succeed(claims.set(name, "requested"))
    ),
    () => Effect.sync(() => claims.delete(name))
  )
  for (let attempt = 1;; attempt++) {
    const open = (yield* peers.others(name)).filter(({ status }) => status === undefined || status.claim !== undefined)
    const [first] = open
    if (first === undefined) return void claims.set(name, "held")
    const rival = open.find(({ id, status }) => status?.claim === "held" || (status !== undefined && id < self))
    if (rival !== undefined) return yield* new NotLocked({ node: rival.id, reason: "held" })
    if (attempt === maxAttempts) return yield* new NotLocked({ node: first.id, reason: "silent" })
    yield* Effect.sleep("300 millis")
  }
})
