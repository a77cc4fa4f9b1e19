// The workflow that Shoal and Effect's cluster engine both run.
import { Effect, Schema } from "effect"
import { Activity, Workflow } from "effect/workflow"

export const Steps = Workflow.make("Steps", {
  payload: { id: Schema.String, steps: Schema.Int, bytes: Schema.Int },
  success: Schema.Int,
  idempotencyKey: ({ id }) => id
})

export const layer = Steps.toLayer(Effect.fnUntraced(function*({ bytes, steps }) {
  for (let step = 0; step < steps; step++) {
    yield* Activity.make({ name: `step ${step}`, success: Schema.String, execute: Effect.succeed("x".repeat(bytes)) })
  }
  return steps
}))
