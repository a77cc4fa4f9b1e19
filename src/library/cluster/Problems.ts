/** Tracks a node's ongoing failures, so that each one appears in the log, in a metric and in `shoal doctor`.
 *
 * A component reports a problem under a key for as long as it lasts, and resolves the key once the work succeeds again.
 * Repeated reports are cheap and are logged only once. Invariants: M5 (the table is bounded). */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import type { Problem } from "./state/Problem.ts"

export { Problem } from "./state/Problem.ts"

/** A problem, and the messages to log when it starts and ends if they are not the general ones. */
export interface Report extends Problem {
  readonly logAs?: readonly [detected: string, resolved?: string] | undefined
}

const maxProblems = 256
const maxMessageLength = 1000

/** The node's problems by key, with the time at which each was first reported. Without `layer`, every program in the
 * process shares one table. */
const Table = Context.Reference<
  Map<string, { readonly problem: Problem; readonly since: number; readonly logAs: Report["logAs"] }>
>(
  "shoal/cluster/Table",
  { defaultValue: () => new Map() }
)

export const reported = Metric.counter("shoal_problems_total", {
  description: "Ongoing failures that this node has reported, by check",
  incremental: true
})

export const active = Metric.gauge("shoal_problems", {
  description: "Ongoing failures that `shoal doctor` reports for this node"
})

/** Gives a node its own table. */
export const layer: Layer.Layer<never> = Layer.effect(Table, Effect.map(Metric.update(active, 0), () => new Map()))

/** Records that a problem has started or still lasts. If the table is full, the problem replaces the oldest one. */
export const report = Effect.fnUntraced(function*(key: string, { logAs, ...details }: Report): Effect.fn.Return<void> {
  const table = yield* Table
  const known = table.get(key)
  const problem = { ...details, message: details.message.slice(0, maxMessageLength) }
  table.set(key, { problem, logAs, since: known?.since ?? (yield* Clock.currentTimeMillis) })
  if (known !== undefined) return
  if (table.size > maxProblems) table.delete(table.keys().next().value ?? key)
  const { check, isWarning, message, remedy } = problem
  const log = isWarning === true ? Effect.logWarning : Effect.logError
  yield* Effect.annotateLogs(log(logAs?.[0] ?? "problem detected"), { check, cause: message, remedy })
  yield* Metric.update(Metric.withAttributes(reported, { check }), 1)
  yield* Metric.update(active, table.size)
})

/** Records that a problem is over. Does nothing if it was not reported. */
export const resolve = Effect.fnUntraced(function*(key: string): Effect.fn.Return<void> {
  const table = yield* Table
  const known = table.get(key)
  if (known === undefined) return
  table.delete(key)
  const lastedMs = Math.max(0, (yield* Clock.currentTimeMillis) - known.since)
  yield* Effect.annotateLogs(Effect.logInfo(known.logAs?.[1] ?? "problem resolved"), {
    check: known.problem.check,
    cause: known.problem.message,
    lastedMs
  })
  yield* Metric.update(active, table.size)
})

/** Reports a problem when `effect` fails, and resolves it when `effect` succeeds. */
export const track =
  <E>(key: string, describe: (error: E) => Report) => <A, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    Effect.tap(Effect.tapError(effect, (error) => report(key, describe(error))), () => resolve(key))

/** The node's current problems, oldest first. */
export const list: Effect.Effect<ReadonlyArray<Problem>> = Effect.map(
  Table,
  (table) => Array.from(table.values(), ({ problem }) => problem)
)
