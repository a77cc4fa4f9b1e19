/** Decides whether this node may go on with jobs whose other holders it cannot reach. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { monotonicMillis } from "../../../library/actor/MonotonicClock.ts"
import { Trust } from "../../../library/cluster/Trust.ts"
import type { JobPeers } from "./JobPeers.ts"

/** After a partition, a node may reach the master before it hears of the holders that have taken over its jobs. */
const reunionMs = 5000

export const make = Effect.fnUntraced(function*(peers: JobPeers) {
  const clock = yield* Clock.Clock
  const { standing } = yield* Trust
  /** Infinite from a refusal until the lease is seen again. */
  let validFrom = -Infinity

  const hasMandate: Effect.Effect<boolean> = Effect.gen(function*() {
    // A node that has restarted and concluded that it is the only one left has nobody to ask.
    if ((yield* standing) === "isolated") return true

    const hasLease = yield* peers.hasLease
    const now = monotonicMillis(clock)
    validFrom = hasLease ? Math.min(validFrom, now + reunionMs) : Infinity
    return now >= validFrom
  })
  return { hasMandate }
})
