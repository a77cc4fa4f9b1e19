/** Watches every operation on a node's job database, so that a degraded node does no more harm than a failed one.
 *
 * A `full` node finishes its jobs, but stores new ones on other nodes. A `broken` node cannot use its database at all,
 * so its peers take over its jobs as if it had failed. The node tells its peers about its condition, reports it as a
 * problem, and tests the database until it works again. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Problems from "../../../library/actor/Problems.ts"
import type { JobDisk } from "./JobDisk.ts"
import type { JobStoreError } from "./JobStore.ts"
import type { Condition, Roster } from "./Roster.ts"
import * as StoreRules from "./StoreRules.ts"

export interface Options {
  readonly disk: JobDisk
  readonly roster: Roster
  /** Whether the node is in a position to learn what happens to its jobs. */
  readonly isTrusted: () => boolean
  /** Called when some jobs may need new holders or copies. */
  readonly onDamage: () => void
}

export interface Watch {
  /** Tells a peer about this node's condition. Returns whether the peer responded. */
  readonly greet: (id: string) => Effect.Effect<boolean>
  /** The IDs of the jobs that this process has claimed and not yet settled. */
  readonly claimed: ReadonlySet<string>
  readonly onWaiting: (queue: string) => void
}

const key = "jobs/disk"
const probeInterval = "5 seconds"
const checkInMs = 10 * 60_000

const remedies = {
  full: "Free some space. Until then, new jobs are stored on the other nodes, with fewer copies if necessary.",
  broken: "Fix the cause. Until then, any other nodes store and run this node's jobs."
}

export const make = Effect.fnUntraced(function*({ disk: raw, isTrusted, onDamage, roster }: Options) {
  const clock = yield* Clock.Clock
  const changed = Latch.makeUnsafe()
  const usable = Latch.makeUnsafe(true)
  let error = StoreRules.diskFull(roster.self)
  let checkedAt = -Infinity
  let seenAt = 0
  let wasTrusted = true

  const set = (condition: Condition | undefined, cause = StoreRules.diskFull(roster.self)) =>
    Effect.suspend(() => {
      error = cause
      if (roster.setCondition(condition, raw.rebuilds())) {
        changed.openUnsafe()
        onDamage()
      }
      if (condition === "broken") usable.closeUnsafe()
      else usable.openUnsafe()
      return condition === undefined
        ? Problems.resolve(key)
        : Problems.report(key, {
          check: "jobs",
          message: error.message,
          remedy: remedies[condition],
          logAs: condition === "broken" ? ["cannot open the job store"] : undefined
        })
    })

  /** Records that the node is running, after holding any jobs that a long absence has put in doubt. */
  const checkIn = Effect.suspend(() => {
    const now = clock.currentTimeMillisUnsafe()
    const input = { seenAt, staleBefore: now - StoreRules.maxAbsenceMs, now: isTrusted() ? now : undefined }
    return Effect.map(raw.run("checkIn", input), ({ hasRoom, held }) => {
      checkedAt = now
      wasTrusted = input.now !== undefined
      seenAt = input.now ?? seenAt
      if (held > 0) onDamage()
      return hasRoom
    })
  })

  const run: JobDisk["run"] = (operation, input) =>
    Effect.suspend(() => {
      if (roster.condition === "broken") return Effect.fail(error)
      const isDue = Math.abs(clock.currentTimeMillisUnsafe() - checkedAt) > checkInMs || wasTrusted !== isTrusted()
      const effect = isDue ? Effect.andThen(checkIn, raw.run(operation, input)) : raw.run(operation, input)
      return Effect.matchEffect(effect, {
        onFailure: (cause): Effect.Effect<never, JobStoreError> =>
          cause.reason === "QueueFull" ? Effect.fail(cause) : Effect.andThen(set("broken", cause), Effect.fail(cause)),
        onSuccess: (result) =>
          raw.rebuilds() === roster.rebuilds ? Effect.succeed(result) : Effect.as(set(roster.condition, error), result)
      })
    })

  const probe = Effect.fnUntraced(function*({ claimed, onWaiting }: Watch) {
    const hasRoom = yield* checkIn
    const now = clock.currentTimeMillisUnsafe()
    const queues = roster.condition === "broken" ? yield* raw.run("recover", { now, except: [...claimed] }) : []
    yield* set(hasRoom ? undefined : "full")
    queues.forEach(onWaiting)
  }, Effect.catch((cause) => set("broken", cause)))

  return {
    disk: { run, rebuilds: raw.rebuilds } satisfies JobDisk,
    /** Completes once the database can be used. */
    usable: usable.await,
    /** The reason why the node is degraded. */
    error: (): JobStoreError => error,
    /** Records that a job was refused for lack of space. If no other node would run that job, `isSteward` is true. */
    refused: (isSteward: boolean): Effect.Effect<void> =>
      Effect.suspend(() => roster.condition === "broken" ? Effect.void : set(isSteward ? "broken" : "full")),
    /** Sets no timer while the node is healthy and its peers know it. */
    watch: Effect.fnUntraced(function*(options: Watch) {
      while (true) {
        yield* changed.await
        changed.closeUnsafe()
        const responses = yield* Effect.forEach(roster.all(), options.greet, { concurrency: 16 })
        if (roster.condition === undefined && responses.every(Boolean)) continue
        yield* Effect.timeoutOption(changed.await, probeInterval)
        if (!changed.isOpen() && roster.condition !== undefined) yield* probe(options)
        changed.openUnsafe()
      }
    })
  }
})

export type DiskHealth = Effect.Success<ReturnType<typeof make>>
