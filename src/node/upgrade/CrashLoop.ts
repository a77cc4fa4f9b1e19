/** Detects a release that keeps crashing before its upgrade is finalized, and switches the node back to the previous
 * release.
 *
 * A crashing process may be unable to record its failure. Each start is therefore counted as a failure in advance,
 * and the count is reset once the node proves healthy. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as DirectoryLock from "../../os/DirectoryLock.ts"
import * as ActiveRelease from "../../platform/upgrade/drivers/ActiveRelease.ts"

/** This limit must be below five, because by default systemd stops restarting a service after five starts. */
const maxFailedStarts = 3
const healthyAfter = "30 seconds"

const fileOf = (home: string): string => Path.join(home, "failed-starts")

export const reset = (home: string): Effect.Effect<void> =>
  Effect.ignore(Effect.tryPromise(() => Fs.rm(fileOf(home), { force: true })))

/** Counts this start and returns the release to run. After too many failed starts, that is the fallback release. The
 * start is not counted if another process is already running the node or the disk is not writable. */
export const countStart = (
  home: string,
  served: ActiveRelease.ActiveRelease
): Effect.Effect<ActiveRelease.ActiveRelease> =>
  Effect.scoped(Effect.gen(function*() {
    const { fallback, ...node } = served
    if (fallback === undefined) return served
    yield* DirectoryLock.acquire(served.dataDir)
    const failedStarts = Number(yield* Effect.promise(() => Fs.readFile(fileOf(home), "utf8").catch(() => ""))) || 0
    if (failedStarts < maxFailedStarts) {
      yield* Effect.tryPromise(() => DataDirectory.put(fileOf(home), String(failedStarts + 1)))
      return served
    }
    const previous = { ...node, ...fallback, crashed: served.version }
    yield* Effect.tryPromise(() => ActiveRelease.write(home, previous))
    yield* reset(home)
    yield* Effect.annotateLogs(
      Effect.logWarning("the new release keeps crashing; falling back to the previous release"),
      {
        version: served.version,
        fallback: fallback.version,
        failedStarts
      }
    )
    return previous
  })).pipe(Effect.orElseSucceed(() => served))

/** Resets the count of failed starts once the node has been ready for `healthyAfter`. */
export const onReady = (home: string): Effect.Effect<void> => Effect.delay(reset(home), healthyAfter)

const isAddressOrNameInUse = Schema.is(Schema.Struct({ reason: Schema.Literals(["listener", "name-taken"]) }))

/** Resets the count of failed starts after a clean shutdown, or after a failure that the release did not cause, such
 * as a port conflict. */
export const onExit = (home: string, exit: Exit.Exit<unknown, unknown>): Effect.Effect<void> =>
  Exit.isSuccess(exit) || Cause.hasInterruptsOnly(exit.cause) || isAddressOrNameInUse(Cause.squash(exit.cause))
    ? reset(home)
    : Effect.void
