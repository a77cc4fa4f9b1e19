/** Holds back the master's answers until the voters of its lease have every write so far. The answers that are waiting
 * share one batch.
 *
 * Invariants: S9 (every voter has each acknowledged write, so any later holder of the lease finds it). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { InDoubt } from "../cluster/ClusterError.ts"
import * as Version from "../cluster/state/Version.ts"
import type { BootId, Run } from "../swim/Member.ts"
import type { Holder } from "./Holder.ts"
import * as Inquiry from "./Inquiry.ts"
import * as Outlook from "./Outlook.ts"
import type { Writer } from "./Writer.ts"

/** Durations are in milliseconds. A member that lacks a batch for this long loses its vote. */
const maxLag = 1500
const maxWait = 4000
const retryDelay = { answered: 5, failed: 100 }
/** A lease has at most four other voters. */
const maxCopies = 4

interface Copy {
  version: Version.Version | undefined
  /** Since when it has been asked for a version that it lacks. */
  behindSince: number | undefined
  /** Whether batches wait for it, as they must before it can vote. */
  isInStep: boolean
}

type Round = Deferred.Deferred<void, InDoubt>

export class Copies {
  private readonly holder: Holder
  private readonly writer: Writer
  private readonly copies = new Map<BootId, Copy>()
  /** Includes every acknowledged write. Undefined unless this member is serving. */
  private acknowledged: Version.Version | undefined
  /** What the voters are known to have. A recovered copy may have writes that they lack. */
  private copied = Version.initial
  /** When this member last stopped serving with writes that the next master may discard. */
  private doubtedAt: number | undefined
  private next: Round | undefined
  private current: Round | undefined

  constructor(holder: Holder, writer: Writer) {
    this.holder = holder
    this.writer = writer
  }

  get isIdle(): boolean {
    return (this.current ?? this.next) === undefined
  }

  /** Whether this former master's copy may have unacknowledged writes, and no master has confirmed it since. */
  get isInDoubt(): boolean {
    return this.doubtedAt !== undefined && this.holder.table.confirmedAt <= this.doubtedAt
  }

  /** Whether this master may yet lose the write. */
  isUnconfirmed(write: Version.Dot): boolean {
    return this.acknowledged !== undefined && !Version.covers(this.copied, write)
  }

  private isInStep({ bootId }: Run): boolean {
    const { behindSince = Infinity, isInStep = false } = this.copies.get(bootId) ?? {}
    return isInStep && this.holder.now() < behindSince + maxLag
  }

  private has({ bootId }: Run, version: Version.Version): boolean {
    return Version.contains(this.copies.get(bootId)?.version, version)
  }

  private get keepers(): ReadonlyArray<Run> {
    return this.holder.actor.peek(Outlook.replicas).slice(0, maxCopies)
  }

  /** The members that may vote. A voter keeps its vote while it catches up with a new master. */
  readonly complete = (): ReadonlyArray<Run> | undefined => {
    const { acknowledged, holder } = this
    if (acknowledged === undefined) return undefined

    const voters = holder.voters
    const keepers = this.keepers.filter((member) => {
      if (!voters.some(({ bootId }) => bootId === member.bootId)) {
        return this.isInStep(member) && this.has(member, acknowledged)
      }
      return holder.now() < (this.copies.get(member.bootId)?.behindSince ?? Infinity) + maxLag
    })
    // A former replica keeps its copy for a while, and its vote until its successor has loaded one.
    const former = voters.filter((voter) => this.isInStep(voter) && !keepers.some(({ id }) => id === voter.id))
    return [...keepers, ...former].slice(0, this.keepers.length)
  }

  private doubt(problem: string): InDoubt {
    return new InDoubt({ detail: this.holder.describe(problem) })
  }

  /** Call it in the same step as the write. */
  confirm(): Effect.Effect<void, InDoubt> {
    const round = this.next ??= Deferred.makeUnsafe()
    this.holder.notify()
    return Deferred.await(round)
  }

  private readonly copyBatch: Effect.Effect<void, InDoubt> = Effect.gen({ self: this }, function*() {
    const { holder } = this
    yield* this.writer.flush
    const problem = holder.draft?.problem() ?? null
    if (problem !== null) {
      // The value goes back to its last copy, and takes the updates that were made on top of it along.
      holder.draft?.discard()
      if (this.next !== undefined) Deferred.doneUnsafe(this.next, Exit.fail(this.doubt(problem)))
      this.next = undefined
      return yield* this.doubt(problem)
    }

    const version = holder.table.held ?? Version.initial
    const awaited = (): ReadonlyArray<Run> =>
      [...holder.voters, ...this.keepers.filter((member) => this.isInStep(member))]
        .filter((member) => !this.has(member, version))
    const deadline = holder.now() + maxWait
    yield* holder.until(() => awaited().length === 0 || !holder.hasLease || holder.now() > deadline)

    if (!holder.hasLease) return yield* this.doubt("lost its lease before its voters had the update")
    const [missing] = awaited()
    if (missing !== undefined) return yield* this.doubt(`could not be copied to ${missing.id}`)
    this.acknowledged = this.copied = version
  })

  /** Asks a member to report once it has the latest batch, for as long as it is needed. */
  private track(member: Run, copy: Copy, isNeeded: () => boolean): Effect.Effect<void> {
    const { holder } = this
    const latest = (): Version.Version => holder.table.held ?? Version.initial
    return Effect.gen({ self: this }, function*() {
      while (isNeeded()) {
        const awaits = latest()
        copy.behindSince ??= holder.now()
        const reply = yield* Inquiry.ask(holder, member, { awaits })
        if (reply._tag === "Answer") copy.version = reply.version ?? undefined
        if (reply._tag !== "Answer" || !this.has(member, awaits)) {
          yield* Effect.sleep(reply._tag === "Answer" ? retryDelay.answered : retryDelay.failed)
          holder.notify()
          continue
        }

        const wasInStep = this.isInStep(member)
        Object.assign(copy, { behindSince: undefined, isInStep: true })
        if (!wasInStep || !holder.voters.some(({ bootId }) => bootId === member.bootId)) holder.lease?.review()
        holder.notify()
        yield* holder.until(() => !this.has(member, latest()) || !isNeeded())
      }
      this.copies.delete(member.bootId)
    })
  }

  private readonly trackAll: Effect.Effect<never> = Effect.forever(Effect.gen({ self: this }, function*() {
    const needed = (): ReadonlyArray<Run> => [...this.holder.voters, ...this.keepers]
    const untracked = (): Run | undefined => needed().find(({ bootId }) => !this.copies.has(bootId))
    yield* this.holder.until(() => untracked() !== undefined)

    const member = untracked()
    if (member === undefined) return
    const copy: Copy = { version: undefined, behindSince: this.holder.now(), isInStep: false }
    this.copies.set(member.bootId, copy)
    yield* Effect.forkChild(this.track(member, copy, () => needed().some(({ bootId }) => bootId === member.bootId)))
  }))

  /** Runs while this member serves under a lease. */
  readonly run: Effect.Effect<never> = Effect.suspend(() => {
    const { holder } = this
    this.acknowledged = holder.table.held ?? Version.initial
    holder.lease?.review()

    const rounds = Effect.forever(Effect.gen({ self: this }, function*() {
      yield* holder.until(() => this.next !== undefined)
      const round = this.current = this.next
      this.next = undefined
      const exit = yield* Effect.exit(this.copyBatch)
      this.current = undefined
      if (round !== undefined) Deferred.doneUnsafe(round, exit)
      holder.notify()
    }))
    return Effect.ensuring(Effect.raceFirst(this.trackAll, rounds), Effect.sync(() => this.stop()))
  })

  private stop(): void {
    const { holder } = this
    const isAcknowledged = this.isIdle && Version.contains(this.acknowledged, holder.table.held ?? Version.initial)
    if (!isAcknowledged) this.doubtedAt = holder.now()

    const rounds = [this.current, this.next]
    this.acknowledged = this.current = this.next = undefined
    this.copied = Version.initial
    this.copies.clear()
    const failure = Exit.fail(this.doubt("lost its master before its voters had the update"))
    for (const round of rounds) if (round !== undefined) Deferred.doneUnsafe(round, failure)
  }
}
