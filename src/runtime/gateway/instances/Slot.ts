/** The state of one instance: its load, its health, its use and its background work. Only the methods of this class
 * change the last three.
 *
 * A function may block its thread until the call times out. To detect this, the pool pings a busy instance before
 * sending it another call. The instance reads messages in order, so until it answers the ping, it cannot have read any
 * later call. No pings are sent in the background.
 *
 * A member of a group is never considered stuck. Another copy would start on the same event loop, and the group's own
 * watchdog finds the member that is blocking it. */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type { Activity, StartReason } from "./InstancePolicy.ts"

/** A busy instance that has been silent this long is pinged before its next call. */
export const quietMs = 10
/** When a ping is unanswered for this long, new calls are queued instead of sent. */
export const doubtMs = 40
/** When a ping is unanswered for this long, another instance starts and unread calls are retried. */
export const stuckMs = 250
/** When a ping is unanswered for this long and a call has timed out, the instance is killed. */
export const deadMs = 1000
/** The same, for a member of a group. Its process is usually just busy, and restarting the member would add to that. */
const sharedDeadMs = 30_000
const dormantWithinMs = 2000
/** While the node is short of CPU, a shorter silence means nothing. */
const starvedMs = 10_000

export type Health =
  | { readonly _tag: "Responsive" }
  /** A ping is pending. After a call has timed out, the instance `isDoomed`: it must answer or be killed. */
  | { readonly _tag: "Pinged" | "Stuck"; readonly pingedAt: number; readonly isDoomed: boolean }
  | { readonly _tag: "Killed"; readonly pingedAt: number }
  | { readonly _tag: "Ended"; readonly reason: Executor.ExitReason }

/** - `serving`: the instance takes calls.
 * - `outdated`: it takes calls until its successor does.
 * - `surplus`: the pool has shrunk, so it stops once it is idle, unless it is needed again.
 * - `withdrawn`: it has left its pool, and only finishes its calls. */
export type Use = "serving" | "outdated" | "surplus" | "withdrawn"

/** The last known state of the instance's background work. */
export type Work =
  | { readonly _tag: "Unknown" | "Checking" }
  /** It was working, and is not asked again before `until`. */
  | { readonly _tag: "Working"; readonly until: number }
  /** Only a call can make it run code. That holds for as long as `idleSince` is unchanged. */
  | { readonly _tag: "Dormant"; readonly idleSince: number }

const responsive: Health = { _tag: "Responsive" }

export class Slot {
  readonly instance: Executor.Instance
  /** Identifies the instance in session tags. It is not a secret. */
  readonly tag = Math.floor(Math.random() * 2 ** 48).toString(36)
  readonly startedAt: number
  readonly reason: StartReason
  /** The number of calls that it has received. */
  calls = 0
  /** True until the outcome of its first call is known. See `InstancePolicy.needsProbation`. */
  isOnProbation = false
  /** True if it has ever been dormant, so that its top-level code is known to leave nothing running. */
  wasDormant = false
  /** When it was last asked whether it is dormant. */
  inspectedAt = -Infinity
  /** The calls that count toward its concurrency limit. */
  inflight = 0
  /** Open WebSockets, long-lived streams and slow uploads, which `inflight` excludes. */
  connections = 0
  /** When it last finished a call, or else when it started. A move carries this time over from its predecessor. */
  idleSince: number
  #health = responsive
  #use: Use = "serving"
  #work: Work = { _tag: "Unknown" }
  /** When the instance last responded. */
  #heardAt: number
  /** When to check whether an abandoned call is still blocking the instance. */
  #checkAt: number | undefined
  #wasStuck = false

  constructor(instance: Executor.Instance, now: number, reason: StartReason = "call") {
    this.instance = instance
    this.reason = reason
    this.startedAt = now
    this.idleSince = now
    this.#heardAt = now
  }

  get health(): Health {
    return this.#health
  }

  get use(): Use {
    return this.#use
  }

  get work(): Work {
    return this.#work
  }

  get isStuck(): boolean {
    return this.#health._tag === "Stuck"
  }

  get hasEnded(): boolean {
    return this.#health._tag === "Ended" || this.#health._tag === "Killed"
  }

  /** Whether a ping or a check is pending. */
  get isWatched(): boolean {
    return this.#health !== responsive || this.#checkAt !== undefined
  }

  /** Whether the instance has outlived its idle timeout, and stays only while nothing needs its room. */
  get isLingering(): boolean {
    return this.#work._tag === "Dormant" && this.#work.idleSince === this.idleSince &&
      this.inflight + this.connections === 0
  }

  /** Whether the instance is a handler or a Node.js app, as opposed to a server that is called on its port. */
  get hasEventLoop(): boolean {
    return this.instance.backlog !== undefined
  }

  /** Whether the instance is known to have background work, or is being asked about it. */
  mayBeWorking(now: number): boolean {
    return this.#work._tag === "Checking" || (this.#work._tag === "Working" && this.#work.until > now)
  }

  /** Finds out what stopping the instance would interrupt. The result holds until its next call. */
  async inspect(): Promise<Activity> {
    const { calls } = this
    const isDormant = this.inflight + this.connections === 0 && await this.instance.isDormant?.(dormantWithinMs)
    this.wasDormant ||= isDormant === true

    if (this.connections > 0) return "connected"
    // A call that arrived during the check may have left work running.
    if (isDormant === true && this.calls === calls) return "dormant"
    return this.reason === "check" && this.calls === 0 ? "unused" : "active"
  }

  /** Whether the instance is responsive enough to receive calls. */
  takes(now: number): boolean {
    return this.#silence(now) <= doubtMs
  }

  /** Whether the instance must be pinged before its next call. */
  isQuiet(now: number): boolean {
    return this.inflight > 0 && this.#health === responsive && now - this.#heardAt > quietMs &&
      this.instance.isShared !== true
  }

  /** Whether the instance has definitely not read a call that was sent at `sentAt`. */
  ignored(sentAt: number): boolean {
    return "pingedAt" in this.#health && sentAt >= this.#health.pingedAt
  }

  /** Returns what the instance's silence calls for. On a node that is short of CPU, it is probably waiting for a core,
   * and another start would add to the shortage. */
  diagnose(now: number, isShortOfCpu = false): "none" | "reroute" | "kill" {
    const health = this.#health
    if (health._tag !== "Pinged" && health._tag !== "Stuck") return "none"

    const silentMs = this.#silence(now)
    // Rerouting would not help a group's member, because another copy would share its event loop.
    if (this.instance.isShared === true) return health.isDoomed && silentMs >= sharedDeadMs ? "kill" : "none"
    if (isShortOfCpu && silentMs < starvedMs) return "none"
    if (health.isDoomed && silentMs >= deadMs) return "kill"
    // The calls of an instance that is already `Stuck` have been rerouted.
    return health._tag === "Pinged" && silentMs >= stuckMs ? "reroute" : "none"
  }

  /** Records that the instance must answer a ping. Returns true if none is pending, so that one has to be sent. */
  expectAnswer(now: number, isDoomed: boolean): boolean {
    const health = this.#health
    if (health === responsive) this.#health = { _tag: "Pinged", pingedAt: now, isDoomed }
    else if (isDoomed && "isDoomed" in health) this.#health = { ...health, isDoomed }
    return health === responsive
  }

  /** Records the answer to a ping. */
  answered(): void {
    if (!this.hasEnded) this.#health = responsive
  }

  /** Records a response of any kind. */
  heard(now: number): void {
    this.#heardAt = now
    if (this.#health._tag === "Stuck") this.#health = { ...this.#health, _tag: "Pinged" }
  }

  /** Restarts the ping timeout after the gateway's event loop has stalled. */
  resetPingTimeout(now: number): void {
    if (this.#health !== responsive) this.#heardAt = now
  }

  /** Returns true the first time that the instance is stuck. */
  markStuck(): boolean {
    const isFirst = !this.#wasStuck
    this.#wasStuck = true
    if (this.#health._tag === "Pinged") this.#health = { ...this.#health, _tag: "Stuck" }
    return isFirst
  }

  markKilled(): void {
    if ("isDoomed" in this.#health) this.#health = { _tag: "Killed", pingedAt: this.#health.pingedAt }
  }

  /** A killed instance stays `Killed`, because that decides which of its calls are retried. */
  markEnded(reason: Executor.ExitReason): void {
    if (this.#health._tag !== "Killed") this.#health = { _tag: "Ended", reason }
  }

  scheduleCheck(at: number): void {
    this.#checkAt = Math.min(this.#checkAt ?? at, at)
  }

  /** Returns true once for each scheduled check, when it is due. */
  takeDueCheck(now: number): boolean {
    if (this.#checkAt === undefined || this.#checkAt > now) return false
    this.#checkAt = undefined
    return true
  }

  /** Applies a change of use, if it is allowed. Only a surplus instance returns to service. */
  changeUse(next: Use): void {
    const required = next === "serving" ? "surplus" : "serving"
    if (next === "withdrawn" || this.#use === required) this.#use = next
  }

  recordWork(work: Work): void {
    this.#work = work
  }

  /** How long the instance has sent nothing while a ping was pending. */
  #silence(now: number): number {
    const health = this.#health
    if (health._tag === "Responsive" || health._tag === "Ended") return 0
    return now - Math.max(health.pingedAt, this.#heardAt)
  }
}
