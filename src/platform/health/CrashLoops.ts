/** Reports a function whose instances keep crashing or failing to start on this node.
 *
 * Invariants: M5 (a function's entry and its fiber end once the crashes stop, and the table is bounded). */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Problems from "../../library/cluster/Problems.ts"

/** This many crashes within `windowMs` are a crash loop. */
const threshold = 3
const windowMs = 300_000
const pollMs = 1000
const maxFunctions = 256

export const crashes = Metric.counter("shoal_function_crashes_total", {
  description: "Instances that crashed, failed to start or failed their health checks, by function",
  incremental: true
})

export type Recorder = (crash: { readonly name: string; readonly reason: string }) => Effect.Effect<void>

/** `liveVersion` returns undefined for a function that has been deleted. */
export const make = Effect.fnUntraced(function*(liveVersion: (name: string) => Effect.Effect<string | undefined>) {
  const scope = yield* Effect.scope
  const recent = new Map<string, ReadonlyArray<number>>()
  const forget = Effect.fnUntraced(function*(name: string, version: string | undefined) {
    while (
      (yield* Clock.currentTimeMillis) - (recent.get(name)?.at(-1) ?? 0) < windowMs &&
      (yield* liveVersion(name)) === version
    ) yield* Effect.sleep(pollMs)
    recent.delete(name)
    yield* Problems.resolve(`crashes ${name}`)
  })
  const record: Recorder = Effect.fnUntraced(function*({ name, reason }) {
    yield* Metric.update(Metric.withAttributes(crashes, { function: name }), 1)
    const now = yield* Clock.currentTimeMillis
    const known = recent.get(name)
    if (known === undefined && recent.size >= maxFunctions) return
    const times = [...known ?? [], now].filter((at) => now - at < windowMs).slice(-threshold)
    recent.set(name, times)
    if (known === undefined) yield* Effect.forkIn(forget(name, yield* liveVersion(name)), scope)
    if (times.length < threshold) return
    yield* Problems.report(`crashes ${name}`, {
      check: "functions",
      message: `${name} is in a crash loop: ${threshold} instances failed within ${
        windowMs / 60_000
      } minutes (${reason})`,
      remedy: `Find the cause with \`shoal logs ${name}\`, then deploy a fix or run \`shoal rollback ${name}\`.`
    })
  })
  return record
})
