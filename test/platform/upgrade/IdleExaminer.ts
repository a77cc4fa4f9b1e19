/** The examiner of a simulated node, which has no functions or domains that a change could break. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Examiner } from "../../../src/platform/upgrade/UpgradeGate.ts"

export const layer = Layer.succeed(
  Examiner,
  Effect.succeed({
    record: () => Effect.succeed({ started: [], served: [], outcomes: [] }),
    findStarved: Effect.succeed([]),
    verify: () => Effect.succeed([])
  })
)
