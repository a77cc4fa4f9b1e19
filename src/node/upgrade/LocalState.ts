/** Records the progress of an upgrade in the data directory, so that restarting the node with its original command line
 * runs the right release. */
import * as Effect from "effect/Effect"
import * as ActiveRelease from "../../platform/upgrade/drivers/ActiveRelease.ts"
import * as DataSlots from "../../platform/upgrade/drivers/DataSlots.ts"
import type * as LaunchInfo from "../../platform/upgrade/drivers/LaunchInfo.ts"
import * as CrashLoop from "./CrashLoop.ts"

type Home = Pick<LaunchInfo.Home, "dataDir" | "installed">

/** Records `node` as the release to run after a restart. If it replaces an older release, that release is recorded
 * as the fallback. */
export const takeOver = Effect.fnUntraced(function*(home: Home, node: ActiveRelease.ActiveRelease) {
  const before = yield* Effect.promise(() => ActiveRelease.read(home.dataDir))
  const previous = before?.version === node.version ? before.fallback : ActiveRelease.newest(home.installed, before)
  const fallback = previous !== undefined && ActiveRelease.isNewer(node, previous)
    ? { fallback: { version: previous.version, entry: previous.entry } }
    : {}
  yield* CrashLoop.reset(home.dataDir)
  yield* Effect.promise(() => ActiveRelease.write(home.dataDir, { ...node, ...fallback }))
})

/** Records `node` as the active release after an upgrade has ended. A replacement node may have recorded itself as
 * active before a rollback stopped it, and this corrects the record. If the upgrade is final, this also removes the
 * fallback release and clears the unused data slot. Returns false if another node is still running in that slot. */
export const settle = (
  { dataDir: root }: Home,
  node: ActiveRelease.ActiveRelease,
  { adopt = () => Effect.void, final, slotRoot = root }: {
    readonly final: boolean
    readonly slotRoot?: string
    /** Takes over any jobs and keys left in an unused slot, for example by a node that was killed before it handed them over. */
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
