/** Scheduled jobs that run on one member and survive failover.
 *
 * The leader records each finished run in a gossip item, and the next leader resumes the schedule from that run. A run
 * is recorded only after it finishes, so a failover can repeat a run but does not skip one. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Cron from "effect/Cron"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as LibraryLog from "../membership/LibraryLog.ts"
import { Membership, type TooLarge } from "../membership/Membership.ts"
import * as Leader from "./Leader.ts"
import * as Timetable from "./Timetable.ts"

/** One run of a job. */
export interface Run extends Leader.ActiveTerm {
  /** When the run was due. The value is the same if the run is repeated after a failover, so it can serve as an
   * idempotency key. */
  readonly scheduledAt: DateTime.Utc
}

/** Options for `layer`. */
export interface Options {
  /** The name of the job and of its election, at most 59 bytes long. */
  readonly name: string
  /** A cron expression in UTC, a macro such as `@daily`, or a `Cron` with its own time zone. */
  readonly cron: string | Cron.Cron
  /** Runs that are overdue by more than this are skipped with a warning. At least 1 second. Default: 1 hour. */
  readonly maxDelay?: Duration.Input | undefined
}

/** The longest single sleep, in milliseconds. Waking regularly lets the scheduler notice adjustments to the wall
 * clock. */
const maxSleep = 60_000

/** Jobs that start together take their items one job at a time. Otherwise, each could get only half of what it needs. */
const locks = new WeakMap<Membership["Service"], Semaphore.Semaphore>()

/** Returns the function that finds the next run. A `Cron` that has its own policy for repeated hours keeps it. */
const scheduleOf = (given: Options["cron"]): Result.Result<(after: number) => number, Cron.CronParseError> => {
  if (typeof given === "string") {
    return Result.match(Timetable.parse({ cron: given }), {
      onSuccess: (timetable) => Result.succeed((after) => Timetable.next(timetable, after)),
      onFailure: () => Result.flatMap(Cron.parse(given, "UTC"), scheduleOf)
    })
  }
  if (given.onDstOverlap !== "earlier") return Result.succeed((after) => Cron.next(given, after).getTime())
  const and = "and" in given && given.and === true // whether both day fields must match
  const { days, hours, minutes, months, seconds, tz, weekdays } = given
  const cron = Cron.make({ and, days, hours, minutes, months, seconds, weekdays, tz: DateTime.zoneMakeOffset(0) })
  const zone = Option.getOrElse(tz, DateTime.zoneMakeLocal)
  return Result.succeed((after) => Timetable.next({ cron, zone }, after))
}

/** Runs `job` on the leader at every scheduled time, one run at a time and each in its own scope. A run that fails is
 * logged and not retried. The layer fails with `TooLarge` if the name is too long or the cluster has no gossip item
 * left. A job takes one of the 32 items, and a second one with `Leader.layer`.
 *
 * @example
 * LeaderCron.layer({ name: "report", cron: "0 6 * * *" }, ({ scheduledAt }) => Effect.log("report", scheduledAt)) */
export const layer = <E, R>(
  { cron: given, maxDelay = "1 hour", name }: Options,
  job: (run: Run) => Effect.Effect<unknown, E, R>
): Layer.Layer<never, Cron.CronParseError | TooLarge, Exclude<R, Scope.Scope> | Leader.Leader | Membership> =>
  Layer.unwrap(Effect.gen(function*() {
    const next = yield* Effect.fromResult(scheduleOf(given))
    const { reserve } = yield* Leader.Leader
    const membership = yield* Membership
    const { item, setItem } = membership
    const reserving = locks.get(membership) ?? Semaphore.makeUnsafe(1)
    locks.set(membership, reserving)
    const level = yield* LibraryLog.Level
    const key = `cron/${name}`
    const limit = Math.max(1000, Duration.toMillis(maxDelay))
    const startedAt = yield* Clock.currentTimeMillis
    yield* reserving.withPermit(Effect.andThen(setItem(key, encode(-startedAt)), reserve?.(name) ?? Effect.void))
    const recorded = Effect.map(item(key), (bytes) => Option.getOrElse(Option.flatMap(bytes, decode), () => startedAt))
    const runOnce = (run: Run) =>
      Effect.scoped(Effect.suspend(() => job(run))).pipe(
        Effect.catchCause((cause) =>
          Cause.hasInterruptsOnly(cause)
            ? Effect.interrupt
            : LibraryLog.at(level, Effect.logError("scheduled job failed", cause))
        ),
        Effect.annotateLogs({ scheduledAt: DateTime.formatIso(run.scheduledAt) })
      )
    const lead = Effect.fnUntraced(function*(term: Leader.ActiveTerm) {
      let last = 0
      while (true) {
        yield* term.ensureLeading
        last = Math.max(last, yield* recorded)
        const now = yield* Clock.currentTimeMillis
        const due = next(last)
        if (due > now) {
          yield* Effect.sleep(Math.min(due - now, maxSleep))
        } else if (due < now - limit) {
          yield* LibraryLog.at(
            level,
            Effect.logWarning("skipping scheduled runs that are overdue by more than maxDelay")
          )
          last = now - limit
        } else {
          yield* runOnce({ ...term, scheduledAt: DateTime.makeUnsafe(due) })
          last = due
          yield* setItem(key, encode(due))
        }
      }
    })
    return Leader.layerRun(name, lead)
  }))

const zero = 2n ** 63n

/** Encodes a time as the value of a gossip item. An item keeps the highest value written to it. Members write their
 * start times as negative numbers, so the earliest start time wins. The time of a finished run is positive, so it
 * replaces any start time. */
const encode = (time: number): Uint8Array => {
  const bytes = new Uint8Array(8)
  new DataView(bytes.buffer).setBigUint64(0, zero + BigInt(Math.trunc(time)))
  return bytes
}

const decode = (bytes: Uint8Array): Option.Option<number> =>
  bytes.length === 8
    ? Option.some(Math.abs(Number(new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(0) - zero)))
    : Option.none()
