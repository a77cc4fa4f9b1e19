/** Shares election state between layers with the same membership and settings. With separate copies, a member would
 * compete against itself and vote twice. */
import * as Effect from "effect/Effect"
import * as RcRef from "effect/RcRef"
import * as Scope from "effect/Scope"
import { Membership } from "../../membership/Membership.ts"
import type { Elections } from "./Elections.ts"

type Part = Pick<Elections<never>, "campaign">

const parts = new WeakMap<Membership["Service"], Map<string, RcRef.RcRef<Part>>>()

/** Returns the shared instance for these settings, creating it on first use. */
export const part = Effect.fnUntraced(function*(
  settings: string,
  make: Effect.Effect<Part, never, Membership | Scope.Scope>
): Effect.fn.Return<Part, never, Membership | Scope.Scope> {
  const membership = yield* Membership
  const known = parts.get(membership) ?? new Map<string, RcRef.RcRef<Part>>()
  parts.set(membership, known)
  const made = known.get(settings) ?? (yield* Scope.provide(RcRef.make({ acquire: make }), Scope.makeUnsafe()))
  const ref = known.get(settings) ?? made // Another layer may have won the race.
  known.set(settings, ref)
  return yield* RcRef.get(ref)
})
