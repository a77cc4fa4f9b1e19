/** Reports a version whose instances keep crashing or failing to start on this node, until it works or is out of use.
 *
 * Invariants: M5 (a version's entry ends once the crashes stop, and the table is bounded). */
import * as Effect from "effect/Effect"
import * as FiberHandle from "effect/FiberHandle"
import * as Metric from "effect/Metric"
import * as Background from "../../library/actor/Background.ts"
import * as Problems from "../../library/actor/Problems.ts"
import { monotonicTime } from "../../library/membership/Alarm.ts"
import type { ControlApi } from "../functions/LinkApi.ts"
import type * as VersionsInUse from "./doctor/VersionsInUse.ts"

/** This many crashes within `windowMs` are a crash loop. */
const threshold = 3
const windowMs = 300_000
/** An instance ends the loop by running for this long, and for longer than the last ones took to crash. */
const provenMs = 30_000
const pollMs = 2000
/** Leaves room in the node's table of problems. The `calls` check covers any number of functions. */
const maxVersions = 128

export const crashes = Metric.counter("shoal_function_crashes_total", {
  description: "Instances that crashed, failed to start or failed their health checks, by function",
  incremental: true
})

type Crash = ControlApi["crashed"]["input"]

export interface Recorder {
  readonly crashed: (crash: Crash) => Effect.Effect<void>
  readonly started: (version: string) => Effect.Effect<void>
}

interface Loop extends VersionsInUse.Version {
  readonly since: number
  readonly times: ReadonlyArray<number>
  /** When the loop ends, unless there is another crash. */
  readonly until: number
  /** Whether the last instance failed before it was ready. */
  readonly isUnstarted: boolean
}

const proofOf = ({ isUnstarted, times }: Loop): number =>
  Math.max(provenMs, isUnstarted ? 0 : (times.at(-1) ?? 0) - (times[0] ?? 0))

const keyOf = (version: string): string => `crashes ${version}`

export interface Options {
  /** Keeps the versions that calls can still reach. */
  readonly filterInUse: <V extends VersionsInUse.Version>(all: ReadonlyArray<V>) => Effect.Effect<ReadonlyArray<V>>
  /** Lists the versions that have an instance on any node. */
  readonly running: Effect.Effect<ReadonlyArray<string>>
}

export const make = Effect.fnUntraced(function*({ filterInUse, running }: Options) {
  const watcher = yield* FiberHandle.make()
  const loops = new Map<string, Loop>()
  const end = (version: string): Effect.Effect<void> =>
    Effect.suspend(() => loops.delete(version) ? Problems.resolve(keyOf(version)) : Effect.void)
  const watch = Effect.gen(function*() {
    while (loops.size > 0) {
      yield* Effect.sleep(pollMs)
      const watched = [...loops.values()]
      const inUse = new Set(yield* filterInUse(watched))
      const now = yield* monotonicTime
      // Once another node serves a version's calls, this one may never start it again.
      const givenUp = watched.filter((loop) =>
        loop.times.length === threshold && now - (loop.times.at(-1) ?? now) >= proofOf(loop)
      )
      const served = new Set(givenUp.length === 0 ? [] : yield* running)
      for (const loop of watched) {
        const isOver = now >= loop.until || !inUse.has(loop) || (givenUp.includes(loop) && served.has(loop.version))
        if (isOver && loops.get(loop.version) === loop) yield* end(loop.version)
      }
    }
  })
  const crashed: Recorder["crashed"] = Effect.fnUntraced(function*({ hadStarted, name, reason, version }) {
    yield* Metric.update(Metric.withAttributes(crashes, { function: name }), 1)
    const now = yield* monotonicTime
    const known = loops.get(version)
    if (known === undefined && loops.size >= maxVersions) return
    const times = [...known?.times ?? [], now].filter((at) => now - at < windowMs).slice(-threshold)
    const since = known !== undefined && known.times.length === threshold ? known.since : times[0] ?? now
    loops.set(version, { name, version, since, times, until: now + windowMs, isUnstarted: !hadStarted })
    yield* FiberHandle.run(watcher, Background.supervise("crash loop watch", watch), { onlyIfMissing: true })
    yield* times.length < threshold ? Problems.resolve(keyOf(version)) : Problems.report(keyOf(version), {
      check: "functions",
      subject: name,
      message: `${name} is in a crash loop: ${threshold} instances of version ${version.slice(0, 12)} failed within ${
        windowMs / 60_000
      } minutes (${reason})`,
      remedy: `Find the cause with \`shoal logs ${name}\`, then deploy a fix or run \`shoal rollback ${name}\`.`,
      lastedMs: now - since
    })
  })
  const started: Recorder["started"] = Effect.fnUntraced(function*(version) {
    const loop = loops.get(version)
    if (loop === undefined) return
    if (loop.isUnstarted) return yield* end(version)
    if (loop.times.length < threshold) return
    loops.set(version, { ...loop, until: Math.min(loop.until, (yield* monotonicTime) + proofOf(loop)) })
  })
  return { crashed, started } satisfies Recorder
})
