/** Performs a node's housekeeping after an upgrade: reports crash loops and deletes files that are no longer needed.
 *
 * Cleanup runs in the same fiber as the node's upgrade tasks, so it finishes before the next upgrade installs
 * anything. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as Commands from "./Commands.ts"
import { LocalNode } from "./LocalNode.ts"
import { ReleaseSource } from "./ReleaseSource.ts"
import * as Upgrade from "./Upgrade.ts"
import type * as UpgradeRecord from "./UpgradeRecord.ts"
import type { UpgradeStore } from "./UpgradeStore.ts"

/** Rolls back the whole cluster if this node fell back to the previous release after repeated crashes. Without the
 * rollback, the master would upgrade this node again. Retries until the rollback is recorded. */
export const reportCrashLoop = Effect.fnUntraced(function*(store: UpgradeStore) {
  const cluster = yield* ClusterManager
  const { crashed: version, name } = yield* LocalNode
  if (version === undefined) return
  while (true) {
    const now = { at: yield* Clock.currentTimeMillis, master: (yield* cluster.view).reign?.id }
    const result = yield* Effect.result(store.update((record) => Commands.fallBack(record, { name, version }, now)))
    if (Result.isSuccess(result) || result.failure === "settled") return
    yield* Effect.sleep("500 millis")
  }
})

/** Returns a function that cleans up when an upgrade ends, and again when the upgrade is finalized. */
export const cleanup = Effect.gen(function*() {
  const own = yield* LocalNode
  const source = yield* ReleaseSource
  let cleaned: string | undefined
  return Effect.fnUntraced(function*({ upgrade }: UpgradeRecord.UpgradeRecord) {
    if (upgrade?.release.phase !== "over" || Upgrade.targetVersion(upgrade) !== own.version) return
    const { final, former, left = 0, program, release } = upgrade
    const state = `${release.serial} ${final} ${left}`
    if (state === cleaned) return
    if (own.settle !== undefined && !(yield* own.settle({ final }))) return
    // Keep all cached releases until every node is replaced, because an old node on this machine may still be running
    // from the cache.
    if (left === 0) yield* source.keep([program, former].filter(({ version }) => !final || version === own.version))
    cleaned = state
  })
})
