/** Tracks a node's ongoing failures, so that each one appears in the log, in a metric and in `shoal doctor`.
 *
 * A component reports a problem under a key for as long as it lasts, and resolves the key once the work succeeds again.
 * Repeated reports are cheap and are logged only once. Invariants: M5 (the table is bounded). */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Bounded from "../../os/Bounded.ts"
import type { Problem } from "./Problem.ts"

export { Problem } from "./Problem.ts"

/** A problem, and the messages to log when it starts and ends if they are not the general ones. */
export interface Report extends Problem {
  readonly logAs?: readonly [detected: string, resolved?: string] | undefined
}

const maxProblems = 256
const maxMessageLength = 1000

interface Entry {
  readonly problem: Problem
  /** When the problem was first reported. */
  readonly since: number
  readonly logAs: Report["logAs"]
  /** Set for the problems that `replace` manages. */
  readonly group: Group | undefined
}

interface Group {
  readonly name: string
  /** Whether `list` includes the group's problems. */
  readonly isListed: boolean
}

/** The node's problems by key. */
class Entries extends Map<string, Entry> {
  /** The number of checks that fail in the whole cluster. */
  clusterFailures = 0
}

/** Without `layer`, every program in the process shares one table. */
const Table = Context.Reference<Entries>("shoal/cluster/Table", { defaultValue: () => new Entries() })

export const reported = Metric.counter("shoal_problems_total", {
  description: "Ongoing failures that this node has reported, by check",
  incremental: true
})

export const active = Metric.gauge("shoal_problems", {
  description: "Failing checks in the cluster, or the number of this node's own problems if that is higher"
})

/** The gauge includes the warnings that components report, but not those of the periodic checks. */
const measure = (table: Entries): Effect.Effect<void> => {
  const own = [...table.values()].filter(({ group, problem }) => group === undefined || problem.isWarning !== true)
  return Metric.update(active, Math.max(table.clusterFailures, own.length))
}

/** Gives a node its own table. */
export const layer: Layer.Layer<never> = Layer.effect(Table, Effect.map(Metric.update(active, 0), () => new Entries()))

const put = Effect.fnUntraced(
  function*(key: string, { logAs, ...details }: Report, group?: Group): Effect.fn.Return<void> {
    const table = yield* Table
    const known = table.get(key)
    const problem = { subject: key, ...details, message: details.message.slice(0, maxMessageLength) }
    table.set(key, { problem, logAs, group, since: known?.since ?? (yield* Clock.currentTimeMillis) })
    if (known !== undefined) return yield* known.problem.isWarning === problem.isWarning ? Effect.void : measure(table)
    Bounded.trim(table, maxProblems)
    const { check, isWarning, message, remedy } = problem
    const log = isWarning === true ? Effect.logWarning : Effect.logError
    yield* Effect.annotateLogs(log(logAs?.[0] ?? "problem detected"), { check, cause: message, remedy })
    yield* Metric.update(Metric.withAttributes(reported, { check }), 1)
    yield* measure(table)
  }
)

/** Records that a problem has started or still lasts. Its subject is the key, unless it names one. If the table is full,
 * the problem replaces the oldest one. */
export const report = (key: string, problem: Report): Effect.Effect<void> => put(key, problem)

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
  yield* measure(table)
})

/** Reports a problem when `effect` fails, and resolves it when `effect` succeeds. */
export const track =
  <E>(key: string, describe: (error: E) => Report) => <A, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    Effect.tap(Effect.tapError(effect, (error) => report(key, describe(error))), () => resolve(key))

/** Records the latest results of a group of periodic checks. A problem is identified by its check and its subject. */
export const replace = Effect.fnUntraced(function*(
  name: string,
  problems: ReadonlyArray<Problem>,
  { isListed = false }: { readonly isListed?: boolean } = {}
) {
  const next = new Map(problems.map((problem) => [`${name}: ${problem.check} ${problem.subject}`, problem]))
  for (const [key, { group }] of yield* Table) if (group?.name === name && !next.has(key)) yield* resolve(key)
  for (const [key, problem] of next) yield* put(key, problem, { name, isListed })
})

export const setClusterFailures = (clusterFailures: number): Effect.Effect<void> =>
  Effect.flatMap(Table, (table) => measure(Object.assign(table, { clusterFailures })))

/** The problems that the node's components have reported, oldest first. It leaves out the periodic checks, which
 * `shoal doctor` runs again. */
export const list: Effect.Effect<ReadonlyArray<Problem>> = Effect.map(
  Table,
  (table) => [...table.values()].flatMap(({ group, problem }) => group?.isListed === false ? [] : [problem])
)

export const all: Effect.Effect<ReadonlyArray<Problem>> = Effect.map(
  Table,
  (table) => Array.from(table.values(), ({ problem }) => problem)
)
