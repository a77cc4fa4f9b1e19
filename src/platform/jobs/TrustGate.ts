/** Decides which work a node may do, given how far it can trust the state on its disk. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Background from "../../library/actor/Background.ts"
import * as Trust from "../../library/cluster/Trust.ts"

export const runsJobs = (standing: Trust.Standing): boolean => standing !== "starting" && standing !== "rejected"

/** A node that has not reached a peer yet may have a stale cursor, and would repeat runs. */
export const runsSchedules = (standing: Trust.Standing): boolean => standing === "current" || standing === "isolated"

/** A node whose former peers have all left or been forgotten needs no lease. It could not found one, because its seeds
 * are gone. */
export const isAlone = (
  standing: Trust.Standing,
  { hasAbsent, isJoining }: { readonly hasAbsent: boolean; readonly isJoining: boolean }
): boolean => !hasAbsent && (standing === "isolated" || (standing === "current" && isJoining))

/** Returns a latch that is open whenever the node's standing allows some work. */
export const make = Effect.fnUntraced(function*(
  allows: (standing: Trust.Standing) => boolean
): Effect.fn.Return<Latch.Latch, never, Scope.Scope | Trust.Trust> {
  const { changes, standing } = yield* Trust.Trust
  const latch = Latch.makeUnsafe(allows(yield* standing))
  yield* Background.fork("job admission", Stream.runForEach(changes, (next) => allows(next) ? latch.open : latch.close))
  return latch
})
