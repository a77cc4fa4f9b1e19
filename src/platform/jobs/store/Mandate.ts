/** Decides whether this node may go on with jobs whose other holders it cannot reach. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { monotonicMillis } from "../../../library/actor/MonotonicClock.ts"
import { Trust } from "../../../library/cluster/Trust.ts"
import * as TrustGate from "../TrustGate.ts"
import type { JobPeers } from "./JobPeers.ts"

/** After a partition, a node may reach the master before it hears of the holders that have taken over its jobs. */
const reunionMs = 5000

export const make = Effect.fnUntraced(function*(peers: JobPeers) {
  const clock = yield* Clock.Clock
  const { isJoining, standing } = yield* Trust
  /** Infinite from a refusal until the lease is seen again. */
  let validFrom = -Infinity

  const hasMandate: Effect.Effect<boolean> = Effect.gen(function*() {
    if (TrustGate.isAlone(yield* standing, { hasAbsent: yield* peers.hasAbsent, isJoining: isJoining() })) return true

    const hasLease = yield* peers.hasLease
    const now = monotonicMillis(clock)
    validFrom = hasLease ? Math.min(validFrom, now + reunionMs) : Infinity
    return now >= validFrom
  })
  return { hasMandate }
})
