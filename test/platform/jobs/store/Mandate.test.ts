import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { alwaysCurrent, Trust } from "../../../../src/library/cluster/Trust.ts"
import * as JobPeers from "../../../../src/platform/jobs/store/JobPeers.ts"
import * as Mandate from "../../../../src/platform/jobs/store/Mandate.ts"

it.effect.each([true, false])(
  "lets a node that returns alone go on only if none is absent: %s",
  (hasAbsent) =>
    Effect.gen(function*() {
      const peers = { ...JobPeers.none("n1"), hasAbsent: Effect.succeed(hasAbsent), hasLease: Effect.succeed(false) }
      const { hasMandate } = yield* Mandate.make(peers)
      expect(yield* hasMandate).toBe(!hasAbsent)
    }).pipe(Effect.provideService(Trust, { ...alwaysCurrent, standing: Effect.succeed("isolated") }))
)
