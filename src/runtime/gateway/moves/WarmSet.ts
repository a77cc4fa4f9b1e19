/** Converts between a pool's state and the description that travels with a move. */
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Warm from "../../../contract/protocol/Warm.ts"
import type { Pool } from "../dispatch/Call.ts"
import * as InstancePolicy from "../instances/InstancePolicy.ts"
import * as KeepWarm from "../instances/KeepWarm.ts"

/** Below this utilization, an instance that another node already runs can take over a pool's calls. */
export const lightLoad = 0.1

const usageOf = ({ deviationMs, gapMs, sinceUseMs, startMs, uses }: Warm.History, now: number): KeepWarm.Usage => ({
  usedAt: now - sinceUseMs,
  uses,
  gapMs,
  deviationMs,
  startMs
})

/** Describes a version that has no instance here. */
export const describeCold = (pool: Pool, history: Warm.History): Warm.Version => {
  const { idleMs, isPinned, manifest: { name, version } } = pool
  const isExpired = history.idleMs >= idleMs
  const priority = KeepWarm.priorityOf(
    { usage: usageOf(history, 0), sizeMb: history.sizeMb, isExpired, isLast: true },
    0
  )
  return { name, version, history, priority, instances: 0, isExpired, mobility: isPinned ? "pinned" : "free" }
}

export const historyOf = (pool: Pool, now: number): Warm.History => {
  const { minimum, slots, usage: { usedAt, ...usage } } = pool
  const isIdle = minimum === 0 && slots.length > 0 && slots.every((slot) => slot.inflight + slot.connections === 0)
  return {
    ...usage,
    sinceUseMs: now - usedAt,
    idleMs: isIdle ? Math.min(...slots.map(({ idleSince }) => now - idleSince)) : 0,
    isDormant: slots.some(({ wasDormant }) => wasDormant),
    sizeMb: Math.max(0, ...slots.map(({ instance }) => instance.memoryMb ?? 0)) || Executor.guessMemoryMb(pool.manifest)
  }
}

/** Describes a pool that has instances. */
export const describe = (pool: Pool, now: number): Warm.Version => {
  const { minimum, settledAt, slots } = pool
  const serving = slots.filter(({ use }) => use !== "surplus").length
  const isLoaded = minimum > 0 || serving > 1 || pool.load.utilization >= lightLoad
  return {
    ...describeCold(pool, historyOf(pool, now)),
    instances: isLoaded ? serving : 0,
    mobility: pool.isPinned ? "pinned" : isAttached(pool) ? "attached" : "free",
    settledMs: settledAt === undefined ? undefined : now - settledAt
  }
}

/** Whether a pool has to stay even if its instances turn out to be dormant. */
const isAttached = (pool: Pool): boolean =>
  pool.slots.some(({ connections }) =>
    InstancePolicy.admitStop("balance", pool, connections > 0 ? "connected" : "dormant") !== "stop"
  )

/** Adds another node's history of the function to this node's. */
export const adopt = (pool: Pool, history: Warm.History, now: number): void =>
  KeepWarm.merge(pool.usage, usageOf(history, now))
