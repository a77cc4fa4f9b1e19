/** Decides what becomes of an instance that gets no calls. PURE. */
import * as KeepWarm from "./KeepWarm.ts"

/** Delay before repeating the idle check on a busy instance. */
export const workMs = 1000
/** A moved instance may be past its idle timeout from the start. Its top-level code gets this long to close its sockets. */
const settleMs = 30_000

export interface PoolView {
  /** True if the version gets no more calls, so that its instances need not wait for their idle timeout. */
  readonly isFinished: boolean
  readonly idleMs: number
  /** Whether the last instance may outlive the idle timeout. */
  readonly mayLinger: boolean
  readonly queue: { readonly size: number }
  /** Whether a deploy needs the idle instances. */
  isHeld(now: number): boolean
}

/** See `Slot`. */
export interface SlotView {
  readonly use: "serving" | "outdated" | "surplus" | "withdrawn"
  readonly inflight: number
  readonly connections: number
  readonly startedAt: number
  readonly idleSince: number
  readonly isLingering: boolean
  readonly wasDormant: boolean
  mayBeWorking(now: number): boolean
}

/** - `stop`: stop the instance, unless it has background work.
 * - `linger`: keep it if it is dormant, and otherwise stop it.
 * - `resume`: send calls to a surplus instance again. */
export type Action = "keep" | "stop" | "linger" | "resume"

/** Whether a parked instance has reached its idle timeout. It never lingers, because another node has the function. */
export const hasExpired = (pool: PoolView, slot: SlotView, now: number): boolean =>
  slot.inflight + slot.connections === 0 && !slot.mayBeWorking(now) &&
  (pool.isFinished || now - slot.idleSince >= pool.idleMs)

export const decide = (pool: PoolView, slot: SlotView, now: number): Action => {
  const isIdle = slot.inflight + slot.connections === 0 && !slot.mayBeWorking(now)
  const idleMs = now - slot.idleSince
  if (slot.use === "surplus") {
    if (isIdle) return "stop"
    // A long call or background task is keeping the instance alive, so it may as well help with the queue.
    return pool.queue.size > 0 && idleMs > workMs ? "resume" : "keep"
  }
  if (!isIdle || pool.queue.size > 0 || pool.isHeld(now)) return "keep"
  if (!pool.isFinished && idleMs < pool.idleMs) return "keep"
  if (!pool.mayLinger || idleMs >= KeepWarm.lingerMs) return "stop"
  return slot.isLingering || (slot.wasDormant && now - slot.startedAt < settleMs) ? "keep" : "linger"
}
