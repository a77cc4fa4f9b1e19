/** Shares state between layers with the same membership and settings. With separate copies, a member would compete
 * against itself and vote twice. */
import * as Effect from "effect/Effect"
import * as RcRef from "effect/RcRef"
import * as Scope from "effect/Scope"
import { Membership } from "../../membership/Membership.ts"

const parts = new WeakMap<Membership["Service"], Map<string, unknown>>()

/** Returns the shared instance for these settings, creating it on first use. The settings must determine its type. */
export const part = Effect.fnUntraced(function*<A, E, R>(
  settings: string,
  make: Effect.Effect<A, E, R>
): Effect.fn.Return<A, E, R | Membership | Scope.Scope> {
  const membership = yield* Membership
  const known = (parts.get(membership) ?? new Map()) as Map<string, RcRef.RcRef<A, E>>
  parts.set(membership, known)
  const made = known.get(settings) ?? (yield* Scope.provide(RcRef.make({ acquire: make }), Scope.makeUnsafe()))
  const ref = known.get(settings) ?? made // Another layer may have won the race.
  known.set(settings, ref)
  return yield* RcRef.get(ref)
})
