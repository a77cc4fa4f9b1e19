/** Reports a version whose instances keep crashing or failing to start on this node, until it works or is out of use.
 * A failed start that has not become a loop is a warning, because a rarely called function may not try again for hours.
 *
 * Invariants: M5 (the tables are bounded). */
import * as Effect from "effect/Effect"
import * as FiberHandle from "effect/FiberHandle"
import * as Metric from "effect/Metric"
import type { ControlApi } from "../../contract/LinkApi.ts"
import * as Background from "../../library/actor/Background.ts"
import { monotonicTime } from "../../library/actor/MonotonicClock.ts"
import * as Problems from "../../library/actor/Problems.ts"
import * as Blame from "./doctor/Blame.ts"
import * as Check from "./doctor/Check.ts"
import type * as VersionsInUse from "./doctor/VersionsInUse.ts"

/** This many crashes within `windowMs` are a crash loop. */
const threshold = 3
const windowMs = 300_000
/** An instance ends the loop by running for this long, and for longer than the last ones took to crash. */
const provenMs = 30_000
const pollMs = 2000
const startsPollMs = 10_000
const maxFailedStarts = 32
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
  /** The reasons for the crashes in `times`. */
  readonly reasons: ReadonlyArray<string>
  readonly since: number
  readonly times: ReadonlyArray<number>
  /** When the loop ends, unless there is another crash. */
  readonly until: number
  /** Whether the last instance failed before it was ready. */
  readonly isUnstarted: boolean
}

interface FailedStart extends Crash {
  readonly at: number
}

const proofOf = ({ isUnstarted, times }: Loop): number =>
  Math.max(provenMs, isUnstarted ? 0 : (times.at(-1) ?? 0) - (times[0] ?? 0))

const keyOf = (version: string): string => `crashes ${version}`

const describeError = ({ error }: Crash): string => error === undefined ? "" : `; error: ${error}`

const adviseOn = ({ alias, name }: Blame.Culprit, reasons: ReadonlyArray<string>): string => {
  if (reasons.includes("out-of-memory")) return `Look for a memory leak in ${name}, or raise its --memory.`
  const rollback = alias === undefined ? ` or run \`shoal rollback ${name}\`` : ""
  return `Find the cause with \`shoal logs ${name}\`, then deploy a fix${rollback}.`
}

const describeLoop = (crash: Crash & Blame.Culprit, reasons: ReadonlyArray<string>): Check.Problem => {
  const message =
    `${crash.name} is in a crash loop: ${threshold} instances of ${Blame.describe(crash)} failed within ` +
    `${windowMs / 60_000} minutes (${[...new Set(reasons)].join(", ")})${describeError(crash)}`
  return Blame.assign(crash, Check.failure("functions", crash.name, message, adviseOn(crash, reasons)))
}

const describeStart = (crash: Crash & Blame.Culprit): Check.Problem => {
  const { name, reason } = crash
  const cause = `reason: ${reason}${describeError(crash)}`
  const message = `${name} failed to start, and has not run since (${Blame.describe(crash)}); ${cause}`
  const remedy = `${adviseOn(crash, [reason])} Its next call tries again.`
  return Blame.assign(crash, Check.warning("functions", name, message, remedy))
}

export interface Options {
  /** Returns a lookup of the versions that calls can still reach. */
  readonly inUse: Effect.Effect<(version: VersionsInUse.Version) => Pick<Blame.Culprit, "alias"> | undefined>
  /** Lists the versions that have an instance on any node. */
  readonly running: Effect.Effect<ReadonlyArray<string>>
}

/** Warns about each failed start until its version runs on any node, or is out of use. */
const watchStarts = Effect.fnUntraced(function*({ inUse, running }: Options) {
  const watcher = yield* FiberHandle.make()
  const failed = new Map<string, FailedStart>()
  const report = Effect.gen(function*() {
    const find = yield* inUse
    const now = yield* monotonicTime
    for (const [version, start] of failed) if (find(start) === undefined) failed.delete(version)
    const problems = [...failed.values()].filter(({ at }) => now - at >= provenMs)
      .map((start) => describeStart({ ...start, alias: find(start)?.alias }))
    yield* Problems.replace("starts", problems, { isListed: true })
  })
  const watch = Effect.gen(function*() {
    while (failed.size > 0) {
      yield* Effect.sleep(startsPollMs)
      for (const version of yield* running) failed.delete(version)
      yield* report
    }
  })
  return {
    add: Effect.fnUntraced(function*(start: FailedStart) {
      const { at } = failed.get(start.version) ?? start
      if (failed.has(start.version) || failed.size < maxFailedStarts) failed.set(start.version, { ...start, at })
      yield* FiberHandle.run(watcher, Background.supervise("failed start watch", watch), { onlyIfMissing: true })
    }),
    clear: (version: string): Effect.Effect<void> => Effect.suspend(() => failed.delete(version) ? report : Effect.void)
  }
})

export const make = Effect.fnUntraced(function*({ inUse, running }: Options) {
  const starts = yield* watchStarts({ inUse, running })
  const watcher = yield* FiberHandle.make()
  const loops = new Map<string, Loop>()
  const end = (version: string): Effect.Effect<void> =>
    Effect.suspend(() => loops.delete(version) ? Problems.resolve(keyOf(version)) : Effect.void)
  const watch = Effect.gen(function*() {
    while (loops.size > 0) {
      yield* Effect.sleep(pollMs)
      const watched = [...loops.values()]
      const find = yield* inUse
      const now = yield* monotonicTime
      // Once another node serves a version's calls, this one may never start it again.
      const givenUp = watched.filter((loop) =>
        loop.times.length === threshold && now - (loop.times.at(-1) ?? now) >= proofOf(loop)
      )
      const served = new Set(givenUp.length === 0 ? [] : yield* running)
      for (const loop of watched) {
        const isOver = now >= loop.until || find(loop) === undefined ||
          (givenUp.includes(loop) && served.has(loop.version))
        if (isOver && loops.get(loop.version) === loop) yield* end(loop.version)
      }
    }
  })
  const crashed: Recorder["crashed"] = Effect.fnUntraced(function*(crash) {
    const { hadStarted, name, reason, version } = crash
    yield* Metric.update(Metric.withAttributes(crashes, { function: name }), 1)
    const now = yield* monotonicTime
    const known = loops.get(version)
    if (known === undefined && loops.size >= maxVersions) return
    const times = [...known?.times ?? [], now].filter((at) => now - at < windowMs).slice(-threshold)
    const since = known !== undefined && known.times.length === threshold ? known.since : times[0] ?? now
    const reasons = [...known?.reasons ?? [], reason].slice(-times.length)
    loops.set(version, { name, version, since, reasons, times, until: now + windowMs, isUnstarted: !hadStarted })
    yield* FiberHandle.run(watcher, Background.supervise("crash loop watch", watch), { onlyIfMissing: true })
    yield* hadStarted || times.length === threshold ? starts.clear(version) : starts.add({ ...crash, at: now })
    if (times.length < threshold) return yield* Problems.resolve(keyOf(version))
    const alias = (yield* inUse)(crash)?.alias
    yield* Problems.report(keyOf(version), { ...describeLoop({ ...crash, alias }, reasons), lastedMs: now - since })
  })
  const started: Recorder["started"] = Effect.fnUntraced(function*(version) {
    yield* starts.clear(version)
    const loop = loops.get(version)
    if (loop === undefined) return
    if (loop.isUnstarted) return yield* end(version)
    if (loop.times.length < threshold) return
    loops.set(version, { ...loop, until: Math.min(loop.until, (yield* monotonicTime) + proofOf(loop)) })
  })
  return { crashed, started } satisfies Recorder
})
