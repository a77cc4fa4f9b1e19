/** Workflow metrics. Every node reports the cluster's totals, so take their maximum. */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type { Count } from "../../sdk/workflow/Overview.ts"

export const executions = Metric.gauge("shoal_workflow_executions", {
  description:
    "Workflow executions in the cluster, by function, workflow and state. A final state also counts expired ones"
})

export const publish = Effect.fnUntraced(function*(
  owners: ReadonlyArray<{ readonly function: string; readonly counts: ReadonlyArray<Count> }>
) {
  // A removed function must not keep its last values.
  const registry = yield* Metric.MetricRegistry
  for (const [key, { id }] of registry) if (id === executions.id) registry.delete(key)

  for (const { counts, function: name } of owners) {
    for (const { count, state, workflow } of counts) {
      yield* Metric.modify(Metric.withAttributes(executions, { function: name, workflow, state }), count)
    }
  }
})
