/** Describes warm functions and their moves between nodes, for the gateway and the control plane. PURE. */

/** A function's usage history. Times are relative, because it is sent to other nodes when the function moves. */
export interface History {
  /** The time since an instance last finished a call, or started. */
  readonly idleMs: number
  /** The time since the latest use began. It and the next four fields come from `KeepWarm.Usage`. */
  readonly sinceUseMs: number
  readonly uses: number
  readonly gapMs: number
  readonly deviationMs: number
  readonly startMs: number
  /** The memory of one instance, in MiB. */
  readonly sizeMb: number
  /** True if an instance was dormant, so that the function may outlive its idle timeout. */
  readonly isDormant?: boolean
}

/** Returns a history as it is after another `ms` without a call. */
export const age = (history: History, ms: number): History => ({
  ...history,
  idleMs: history.idleMs + ms,
  sinceUseMs: history.sinceUseMs + ms
})

/** The lowest priority of a function that is called every few seconds. */
export const busyPriority = 2

/** A version that is warm on a node, or was until recently. */
export interface Version {
  readonly name: string
  readonly version: string
  readonly history: History
  /** A higher priority is more worth keeping warm. */
  readonly priority: number
  /** The instances that its load needs. Zero means that it has so little load that any one instance can take it. */
  readonly instances: number
  /** True if it has outlived its idle timeout, and so may use only memory that nothing else needs. */
  readonly isExpired: boolean
  /** - `free`: it may move for any reason.
   * - `attached`: it moves only if the node stops. See `InstancePolicy.admitStop`.
   * - `pinned`: it can run on only one node. */
  readonly mobility: "free" | "attached" | "pinned"
  /** The time since its node was chosen. Absent if it is here only because of another node's stop or upgrade. */
  readonly settledMs?: number | undefined
}

/** Why a node starts a function that no call is waiting for.
 * - `handover`: the node that runs it is stopping.
 * - `balance`: the node that runs it has more than its share.
 * - `restore`: it has lost its instance, to an eviction or a restart.
 * - `canary`: the node is a canary, and needs a copy to get its share of the calls. */
export const reasons = ["handover", "balance", "restore", "canary"] as const
export type Reason = typeof reasons[number]

/** Starts a version on the node `to`, switches its calls, and stops any instances on the node that was asked. A pinned
 * version goes to the node that it is pinned to. */
export interface Move {
  readonly warm: Version
  readonly to: string
  /** How many instances should run on that node. */
  readonly instances: number
  readonly reason: Reason
}

/** - `warm`: the version runs on the target.
 * - `skipped`: it no longer needs to, or must not move.
 * - `refused`: the target has no room, is leaving, or could not be reached.
 * - `failed`: the version did not start there. */
export type Outcome = "warm" | "skipped" | "refused" | "failed"
