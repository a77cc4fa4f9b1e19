/** Tracks the load and responsiveness of one instance.
 *
 * A function may block its thread until the call times out. To detect this, the pool pings a busy instance before
 * sending it another call. The instance reads messages in order, so until it answers the ping, it cannot have read any
 * later call. No pings are sent in the background. */
import type * as Executor from "../../../platform/functions/protocol/Executor.ts"

/** A busy instance that has been silent this long is pinged before its next call. */
export const quietMs = 10
/** When a ping is unanswered for this long, new calls are queued instead of sent. */
export const doubtMs = 40
/** When a ping is unanswered for this long, another instance starts and unread calls are retried. */
export const stuckMs = 250
/** When a ping is unanswered for this long and a call has timed out, the instance is killed. */
export const deadMs = 1000

export class Slot {
  readonly instance: Executor.Instance
  /** Identifies the instance in session tags. It is not a secret. */
  readonly tag = Math.floor(Math.random() * 2 ** 48).toString(36)
  readonly startedAt: number
  inflight = 0
  /** Open WebSockets, long-lived streams and slow uploads, which `inflight` excludes. */
  connections = 0
  idleSince: number
  /** The value of `idleSince` when the instance was last found to have no work of its own. */
  dormantSince: number | undefined
  /** When the instance last responded. */
  heardAt: number
  /** When the pending ping was sent, or 0 if there is none. */
  pingedAt = 0
  /** Earliest time for the next idle check. */
  workingUntil = 0
  /** When to check whether an abandoned call is still blocking the instance. Infinity if no check is due. */
  checkAt = Infinity
  /** True if a call timed out, so the instance must answer a ping or be killed. */
  doomed = false
  stuck = false
  /** True if the instance is being drained before it is stopped. */
  surplus = false
  /** True if the instance is being replaced because of a restart or a changed secret. */
  outdated = false
  /** True once the gateway has logged that the instance's event loop is blocked. */
  noted = false
  /** True if the instance is being killed for not responding. */
  killed = false
  ended: Executor.ExitReason | undefined

  constructor(instance: Executor.Instance, now: number) {
    this.instance = instance
    this.startedAt = this.idleSince = this.heardAt = now
  }

  /** Whether the instance has outlived its idle timeout, and stays only while nothing needs its room. */
  get isLingering(): boolean {
    return this.dormantSince === this.idleSince && this.inflight + this.connections === 0
  }

  /** Whether the instance is a handler or a Node.js app, as opposed to a server that is called on its port. */
  get hasEventLoop(): boolean {
    return this.instance.backlog !== undefined
  }

  /** Whether the instance is responsive enough to receive calls. */
  takes(now: number): boolean {
    return this.pingedAt === 0 || this.#silence(now) <= doubtMs
  }

  /** Whether the instance must be pinged before its next call. */
  isQuiet(now: number): boolean {
    return this.inflight > 0 && this.pingedAt === 0 && now - this.heardAt > quietMs
  }

  seemsStuck(now: number): boolean {
    return this.pingedAt !== 0 && this.#silence(now) >= stuckMs
  }

  seemsDead(now: number): boolean {
    return this.doomed && this.pingedAt !== 0 && this.#silence(now) >= deadMs
  }

  /** Whether the instance has definitely not read a call that was sent at `sentAt`. */
  ignored(sentAt: number): boolean {
    return this.pingedAt !== 0 && sentAt >= this.pingedAt
  }

  /** Restarts the ping timeout after the gateway's event loop has stalled. */
  resetPingTimeout(now: number): void {
    if (this.pingedAt !== 0) this.heardAt = now
  }

  heard(now: number): void {
    this.heardAt = now
    this.stuck = false
  }

  #silence(now: number): number {
    return now - Math.max(this.pingedAt, this.heardAt)
  }
}
