/** Records the progress of an upgrade in the data directory, so that the original command line restarts the right release. */
import * as Effect from "effect/Effect"
import * as ActiveRelease from "../../upgrade/drivers/ActiveRelease.ts"
import * as DataSlots from "../../upgrade/drivers/DataSlots.ts"
import type * as LaunchInfo from "../../upgrade/drivers/LaunchInfo.ts"
import * as CrashLoop from "./CrashLoop.ts"

type Home = Pick<LaunchInfo.Home, "dataDir" | "installed">

/** Records `node` as the release to run after a restart. If it replaces an older release, that release is recorded
 * as the fallback. */
export const takeOver = Effect.fnUntraced(function*(home: Home, node: ActiveRelease.ActiveRelease) {
  const before = yield* Effect.promise(() => ActiveRelease.read(home.dataDir))
  const previous = before?.version === node.version ? before.fallback : before ?? home.installed
  const fallback = previous !== undefined && ActiveRelease.isNewer(node, previous)
    ? { fallback: { version: previous.version, entry: previous.entry } }
    : {}
  yield* CrashLoop.reset(home.dataDir)
  yield* Effect.promise(() => ActiveRelease.write(home.dataDir, { ...node, ...fallback }))
})

/** Records `node` as the active release after an upgrade has ended. This is needed because a rollback may have
 * stopped a replacement node that had already recorded itself as active. If the upgrade is final, this also removes
 * the fallback and the unused copy of the data. Returns false if the other node on this machine is still running. */
export const settle = (
  { dataDir: root }: Home,
  node: ActiveRelease.ActiveRelease,
  { adopt = () => Effect.void, final, slotRoot = root }: {
    readonly final: boolean
    readonly slotRoot?: string
    /** Takes over the jobs that the other node did not hand over, for example because it was killed. */
    readonly adopt?: (slot: string) => Effect.Effect<void>
  }
): Effect.Effect<boolean> =>
  Effect.scoped(Effect.gen(function*() {
    const idle = yield* DataSlots.lockIdle(slotRoot, node.dataDir)
    yield* Effect.forEach(idle, adopt)
    const before = yield* Effect.promise(() => ActiveRelease.read(root))
    if (before !== undefined) {
      const { crashed: _, fallback, ...rest } = before
      const kept = final || fallback === undefined || before.version !== node.version ? {} : { fallback }
      yield* Effect.tryPromise(() => ActiveRelease.write(root, { ...rest, ...node, ...kept }))
    }
    if (final) yield* Effect.forEach(idle, (slot) => Effect.tryPromise(() => DataSlots.clear(slotRoot, slot)))
    return true
  })).pipe(
    Effect.catchTag("FolderLocked", () => Effect.succeed(false)),
    Effect.catch(({ cause }) => Effect.as(Effect.logWarning("cannot clean up after an upgrade", cause), true))
  )
