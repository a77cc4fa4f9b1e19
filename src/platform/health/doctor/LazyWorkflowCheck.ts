/** Runs `WorkflowCheck`, which is loaded only in a cluster that may have workflows. */
import * as Effect from "effect/Effect"
import * as Lazy from "../../lazy/Lazy.ts"
import * as WorkflowUse from "../../workflows/WorkflowUse.ts"
import type * as Check from "./Check.ts"

const withCheck = Lazy.fromImport(() => import("./WorkflowCheck.ts"))

export const examine = Effect.flatMap(
  WorkflowUse.isPossible,
  (isPossible) => isPossible ? withCheck((_) => _.examine) : Effect.succeed<Check.Results>([])
)
