/** Finds out whether a peer that has refused a connection still answers pings. Callers share each check and its result,
 * so that the steps of a failover or a write wait for it only once. */
import * as Cache from "effect/Cache"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import type * as Core from "../swim/Core.ts"
import * as ExitCheck from "../swim/ExitCheck.ts"
import type { Run } from "../swim/Member.ts"
import type { Shell } from "./Shell.ts"

const pings = 4
/** Callers have timeouts of their own, which do not grow with the gossip profile. */
const maxWaitMs = 500
/** A peer that answered may exit at any time. A silent one may only have stalled. */
const lifetimeMs = { answered: 500, silent: 2000 }

/** Takes its full time even after an ack. That may come from a new process with the same name, which gossip then reveals. */
const run = Effect.fnUntraced(function*({ post, swim }: Shell, peer: Run) {
  const check: Core.ExitCheck = { peer, isDue: false, seq: 0, acked: false }
  const isKnown = (): boolean => ExitCheck.addressOf(swim, peer) !== undefined
  swim.exitChecks.add(check)
  for (let left = pings; left > 0 && isKnown(); left--) {
    check.isDue = true
    // This changes nothing, but makes the core take a step.
    yield* post({ _tag: "Command", command: { _tag: "Merge", members: [], gossip: false } })
    yield* Effect.sleep(Math.min(maxWaitMs, swim.params.probeTimeout) / (pings + 1))
  }
  swim.exitChecks.delete(check)
  return check.acked && isKnown()
})

export const make = Effect.fnUntraced(function*(
  shell: Shell
): Effect.fn.Return<(peer: Run) => Effect.Effect<boolean>, never, Scope.Scope> {
  const scope = yield* Effect.scope
  const results = yield* Cache.makeWith((peer: Run) => run(shell, peer), {
    capacity: 1024,
    timeToLive: (exit) => Exit.isSuccess(exit) && !exit.value ? lifetimeMs.silent : lifetimeMs.answered
  })
  // A check outlives a caller that gives up, and ends without an answer when this member stops.
  return ({ bootId, id }) =>
    Effect.forkIn(Cache.get(results, { bootId, id }), scope).pipe(
      Effect.flatMap(Fiber.await),
      Effect.map((exit) => Exit.isSuccess(exit) && exit.value)
    )
})
