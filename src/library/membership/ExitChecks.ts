/** Finds out whether a peer that has refused a connection still answers pings. Callers share each round of pings,
 * so that the steps of a failover or a write wait for it only once. */
import * as Cache from "effect/Cache"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import * as ExitCheck from "../swim/ExitCheck.ts"
import type { Run } from "../swim/Member.ts"
import type { Shell } from "./Shell.ts"

const pings = 4
/** Callers have timeouts of their own, which do not grow with the gossip profile. */
const maxWaitMs = 500
const timeToLive = "2 seconds"

/** Takes its full time even after an ack. That may come from a new process with the same name, which gossip then reveals. */
const ping = Effect.fnUntraced(function*({ post, swim }: Shell, peer: Run) {
  for (let left = pings; left > 0 && ExitCheck.request(swim, peer); left--) {
    // This changes nothing, but makes the core take a step.
    yield* post({ _tag: "Command", command: { _tag: "Merge", members: [], gossip: false } })
    yield* Effect.sleep(Math.min(maxWaitMs, swim.params.probeTimeout) / (pings + 1))
  }
})

export const make = Effect.fnUntraced(function*(
  shell: Shell
): Effect.fn.Return<(peer: Run) => Effect.Effect<boolean>, never, Scope.Scope> {
  const scope = yield* Effect.scope
  const rounds = yield* Cache.make({ capacity: 1024, timeToLive, lookup: (peer: Run) => ping(shell, peer) })
  // The pings outlive a caller that gives up, and an ack counts however late it is.
  return ({ bootId, id }) =>
    Effect.forkIn(Cache.get(rounds, { bootId, id }), scope).pipe(
      Effect.flatMap(Fiber.await),
      Effect.map(() => ExitCheck.hasAnswered(shell.swim, { bootId, id }))
    )
})
