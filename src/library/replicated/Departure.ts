/** Keeps a stopping member running until a member that is staying has its copy. Invariants: S2 (a graceful stop loses
 * no update), S3 (a member that has left accepts no writes), S4 (every loss is reported). */
import * as Effect from "effect/Effect"
import * as PeerTimeout from "../actor/PeerTimeout.ts"
import * as Reign from "../cluster/election/Reign.ts"
import * as Version from "../cluster/state/Version.ts"
import type { BootId, Run } from "../swim/Member.ts"
import type { Holder } from "./Holder.ts"
import * as Inquiry from "./Inquiry.ts"
import type { Master } from "./Master.ts"
import * as Outlook from "./Outlook.ts"
import * as Survey from "./Survey.ts"
import type { Writer } from "./Writer.ts"

/** How long to wait without progress, in milliseconds: for a recruit, for one that must first get the lease, as it does
 * within seconds of a crash, and for any other member to step in. */
const patience = { recruit: 25_000, lease: 5000, anyone: 2000 }
const maxWait = 10 * 60_000
const pollInterval = { min: 20, max: 250 }
const reportInterval = 10_000
/** How long a member keeps trying to send a write. */
const retryTime = 5000

export class Departure {
  private prepared: ReadonlyArray<Run> = []
  private readonly holder: Holder
  private readonly writer: Writer
  private readonly master: Master

  constructor(holder: Holder, writer: Writer, master: Master) {
    this.holder = holder
    this.writer = writer
    this.master = master
  }

  isPrepared(member: Run): boolean {
    return this.prepared.some(({ bootId }) => bootId === member.bootId)
  }

  /** Loads a successor while this master still accepts writes, because a handover has a time limit. */
  readonly prepare: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    yield* this.writer.flush
    const { held } = this.holder.table
    if (!this.master.hasRole || !Version.isWritten(held)) return
    const outcome = yield* this.transfer(held, true)
    if (outcome._tag === "Copied") this.prepared = outcome.by
  })

  readonly retire: Effect.Effect<void> = Effect.suspend(() => Effect.andThen(this.passOn, this.awaitWriters))

  /** Stops accepting writes, and waits until another member has everything that this member holds. */
  private readonly passOn: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { holder } = this
    yield* this.master.confirmed
    const wasMaster = this.master.hasRole
    const leftAsMaster = holder.state.retired === "master"
    holder.dispatch({ _tag: "Retired" })
    yield* this.writer.flush
    const { held } = holder.table
    if (!Version.isWritten(held)) return
    const { _tag } = yield* this.transfer(held, false)
    if (_tag === "LeftToMaster") return
    if (_tag !== "Copied") {
      const why = holder.isAbandoned
        ? "no member has used it for a day"
        : "no member that is staying has its latest updates"
      return yield* holder.lose("shutdown", `is discarded, because ${why}`)
    }
    if (wasMaster) {
      return yield* holder.lose("shutdown", "has no successor, and lasts only while a replica keeps running")
    }
    if (leftAsMaster) yield* this.awaitSuccessor
  })

  /** A successor that is still recovering would take this member's silence for a crash. */
  private readonly awaitSuccessor: Effect.Effect<void> = Effect.suspend(() =>
    Effect.delay(Effect.suspend(() => Inquiry.askAll(this.holder, this.holder.actor.peek(Outlook.heirs))), 50).pipe(
      Effect.repeat({ until: (replies) => replies.some((reply) => reply._tag === "Answer" && reply.isServing) }),
      Effect.interruptible,
      (waiting) => PeerTimeout.option(waiting, patience.anyone),
      Effect.asVoid
    )
  )

  /** Closing a connection with an update in flight would leave it in doubt. So a map's former master keeps responding until
   * the other members have their responses, and have turned to its successor. */
  private readonly awaitWriters: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { holder, holder: { actor } } = this
    if (!holder.isMap || holder.now() - this.master.servedAt > retryTime || Reign.isHeldBy(holder.reign, actor.self)) {
      return
    }
    let members: ReadonlyArray<Run> = actor.peek(Outlook.heirs)
    while (true) {
      members = Survey.writersOf(yield* Inquiry.askAll(holder, members), actor.self)
      if (members.length === 0) return
      yield* Effect.sleep(pollInterval.min)
    }
  }).pipe(Effect.interruptible, (waiting) => PeerTimeout.option(waiting, patience.anyone), Effect.asVoid)

  /** With `forHandover`, it considers only eligible members, and does not wait for one to appear. */
  private transfer(held: Version.Version, forHandover: boolean): Effect.Effect<Survey.Departure> {
    const { holder } = this
    const heirs = () => holder.actor.peek(Outlook.heirs).filter(({ eligible }) => eligible || !forHandover)
    return Effect.gen({ self: this }, function*() {
      const failed = new Set<BootId>()
      const deadline = holder.now() + maxWait
      let progress = { at: holder.runningTime(), sent: holder.transfers.sent }
      // Asking the master settles the usual case, in which one replica stops.
      let asked = heirs().filter(({ bootId }) => !forHandover && bootId === holder.state.view.reign?.bootId)
      while (true) {
        const isPartial = asked.length > 0
        const replies = yield* Inquiry.askAll(holder, isPartial ? asked : heirs())
        const ranked = forHandover ? Survey.preferUsers(replies) : replies
        const verdict = Survey.depart(ranked, held, failed, holder.settings.isLeased)
        asked = []
        if (verdict._tag === "Copied") return verdict
        if (isPartial) continue
        if (holder.isAbandoned || holder.now() > deadline) return { _tag: "Wait" } as const
        if (verdict._tag === "Recruit") {
          if (yield* this.recruit(verdict.member, held, deadline)) {
            return { _tag: "Copied", by: [verdict.member] } as const
          }
          failed.add(verdict.member.bootId)
          progress = { at: holder.runningTime(), sent: holder.transfers.sent }
          continue
        }
        // A member that was not recruited may be loading the copy anyway.
        if (holder.transfers.sent !== progress.sent) {
          progress = { at: holder.runningTime(), sent: holder.transfers.sent }
        } else if (verdict._tag !== "Wait" || forHandover || holder.runningTime() - progress.at > patience.anyone) {
          return verdict
        }
        yield* Effect.sleep(100)
      }
    }).pipe(Effect.interruptible)
  }

  /** Returns whether the member has loaded the copy. It gives up once the member leaves or makes no progress.
   * A master that cannot recover sends no copy, so its successor takes that once it has the role. */
  private recruit(member: Run, held: Version.Version, deadline: number): Effect.Effect<boolean> {
    const { holder, master } = this
    return Effect.gen(function*() {
      let progress = { at: holder.now(), count: -1 }
      let reportedAt = holder.now()
      for (let delay = pollInterval.min;; delay = Math.min(pollInterval.max, 2 * delay)) {
        const reply = yield* Inquiry.ask(holder, member, { offers: held })
        const now = holder.now()
        if (reply._tag === "Answer" && !reply.isLeaving) {
          if (Survey.hasInherited(reply, held, holder.settings.isLeased)) return true
          if (reply.progress !== progress.count) progress = { at: now, count: reply.progress }
        } else if (reply._tag !== "Silent" || !holder.actor.peek(Outlook.heirs).some(({ id }) => id === member.id)) {
          return false
        }
        const needsLease = holder.settings.isLeased && reply._tag === "Answer" && Survey.mustRecoverFirst(reply, held)
        const maxIdle = needsLease ? patience.lease : patience.recruit
        if (now - progress.at > maxIdle || now > deadline || master.obstacle !== undefined) return false
        if (now - reportedAt >= reportInterval) {
          reportedAt = now
          yield* Effect.annotateLogs(Effect.logInfo("waiting for a member to load the state"), {
            state: holder.label,
            member: member.id
          })
        }
        yield* Effect.sleep(delay)
      }
    })
  }
}
