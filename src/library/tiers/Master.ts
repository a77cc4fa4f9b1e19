/** The master's side of a state: it finds the newest copy before it serves, accepts writes and batches them.
 *
 * Invariants: H1 (a write is checked and applied in one synchronous step, so none can follow the final mark), S1, S2. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import * as Grace from "../actor/Grace.ts"
import { NotMaster, type PartUnavailable } from "../cluster/ClusterError.ts"
import * as ElectionState from "../cluster/state/ElectionState.ts"
import * as HandoverDriver from "../cluster/state/HandoverDriver.ts"
import * as Reign from "../cluster/state/Reign.ts"
import type * as Topology from "../cluster/state/Topology.ts"
import * as Version from "../cluster/state/Version.ts"
import { monotonicTime } from "../membership/Alarm.ts"
import type { BootId, Run } from "../swim/Member.ts"
import { type Answer, type Holder, summary, wholeKey } from "./Holder.ts"
import * as Table from "./Table.ts"

/** A member that has just started may be a seed that has found only part of its cluster, or none of it. Unless a master
 * hands it the state, it serves only once it has run this long, in milliseconds. */
const discoveryTime = 3000
/** How long a new master waits for a rival to step down, or for silent members if no other member has a copy. */
const patience = 4000
const pollInterval = "100 millis"
/** Leaves room for the rest of the RPC frame. */
const maxWholeBytes = 15 * 1024 * 1024
const encoder = new TextEncoder()

/** An answer is undefined if the member did not respond. */
type Answers = ReadonlyArray<{ readonly member: Topology.Node; readonly answer: Answer | null | undefined }>

export class Master<A> {
  /** The entries written since the last batch, and a bound on their size. */
  readonly pending = new Map<string, Table.Entry<A>>()
  growth = 0
  /** A whole value that has not been encoded yet. */
  draft: { readonly value: A } | undefined
  /** Why `draft` cannot be encoded. */
  problem: string | null = null
  /** Set while this master cannot decode the newest copy. */
  blocked: PartUnavailable | undefined
  /** The reign whose final value this member loaded in a handover. */
  inherited: Reign.Reign | undefined
  /** Set from the start of a handover's last phase until the next write. */
  isSealed = false
  /** Counts the offers of a better copy, each of which restarts the recovery. */
  offers = 0
  /** Whether this member still had the role when it left or stopped. */
  retiredAsMaster = false
  private served: { readonly reign: Reign.Reign; readonly tenure: number; readonly offers: number } | undefined
  private recoveries = 0
  private led: Reign.Reign | undefined
  /** Another master, whose updates the recovery has yet to account for. */
  private replaced: BootId | undefined
  private isRetired = false
  private isDirty = false
  private readonly encoding = Semaphore.makeUnsafe(1)
  private readonly holder: Holder<A>
  private readonly startedAt: number

  constructor(holder: Holder<A>, startedAt: number) {
    this.holder = holder
    this.startedAt = startedAt
  }

  /** The reign, if this member is its master and has not left. */
  get reign(): Reign.Reign | undefined {
    const { election } = this.holder.actor.peek((state) => state)
    return !this.isRetired && ElectionState.isMaster(election) ? election.reign : undefined
  }

  /** Rejects all further writes. */
  retire(): void {
    this.retiredAsMaster ||= this.reign !== undefined
    this.isRetired = true
    this.holder.notify()
  }

  get isServing(): boolean {
    return this.served !== undefined && this.served.reign === this.reign && this.served.offers === this.offers
  }

  /** Waits for a recovery in progress. */
  readonly settled: Effect.Effect<void> = Effect.suspend(() =>
    this.holder.until(() => this.reign === undefined || this.blocked !== undefined || this.isServing)
  )

  /** Calls `run` in the same synchronous step that finds writes allowed. */
  whenOpen<B, E>(run: () => Effect.Effect<B, E>): Effect.Effect<B, E | NotMaster> {
    const { actor } = this.holder
    return Effect.suspend((): Effect.Effect<B, E | NotMaster> => {
      if (this.isServing) {
        if (actor.peek(({ succession }) => HandoverDriver.isOpen(succession))) return run()
        const resumed = Effect.catch(actor.ask({ _tag: "WriteAsked" }), () => Effect.sleep("10 millis"))
        return Effect.andThen(resumed, this.whenOpen(run))
      }
      return this.reign === undefined || this.blocked !== undefined
        ? Effect.fail(new NotMaster({ reign: actor.peek(({ election }) => election.reign) }))
        : Effect.andThen(this.settled, this.whenOpen(run))
    })
  }

  /** Records a write. Call it only from `whenOpen`. */
  write(change: Table.Entry<A> | { readonly value: A }): void {
    if ("key" in change) {
      this.pending.set(change.key, change)
      this.growth += Table.sizeOf(change)
    } else this.draft = change
    this.isSealed = false
    if (this.isDirty) return
    this.isDirty = true
    this.holder.notify()
  }

  /** Turns the writes into batches, at most one per interval. */
  readonly publish: Effect.Effect<never> = Effect.suspend(() =>
    this.holder.until(() => this.isDirty).pipe(
      Effect.andThen(this.flush),
      Effect.andThen(Effect.sleep(this.holder.options.interval)),
      Effect.forever
    )
  )

  /** Makes every write so far available to other members. */
  readonly flush: Effect.Effect<void> = this.encoding.withPermit(
    Effect.gen({ self: this }, function*() {
      const { draft, holder } = this
      if (!this.isDirty) return
      this.isDirty = false
      if (draft === undefined) return yield* this.commit()
      const text = yield* Schema.encodeEffect(holder.options.json)(draft.value).pipe(
        Effect.mapError(({ message }) => `does not match the master's schema: ${summary(message)}`),
        Effect.catchDefect((defect) => Effect.fail(`could not be encoded: ${summary(String(defect))}`)),
        Effect.filterOrFail((text) => encoder.encode(text).length <= maxWholeBytes, () => "is larger than 15 MiB"),
        Effect.result
      )
      const isReported = this.problem !== null
      this.problem = Result.isFailure(text) ? text.failure : null
      if (Result.isFailure(text)) {
        return isReported
          ? undefined
          : yield* holder.lose("invalid", `${text.failure}; replicas keep the last valid value`)
      }
      if (this.draft === draft) this.draft = undefined
      this.pending.set(wholeKey, { key: wholeKey, text: text.success, value: draft.value })
      yield* this.commit()
    }).pipe(Effect.uninterruptible)
  )

  /** Publishes the pending entries under a new version, which supersedes `loser`. */
  private commit(loser = Version.initial, epoch = this.served?.reign.epoch ?? 0): Effect.Effect<void> {
    return Effect.map(Clock.currentTimeMillis, (now) => {
      const { actor, table } = this.holder
      const writer = `${actor.self.bootId}.${this.recoveries}`
      const version = Version.next(table.held ?? Version.initial, { writer, epoch, now })
      table.apply(Version.merge(version, loser), [...this.pending.values()])
      this.pending.clear()
      this.growth = 0
      this.holder.notify()
    })
  }

  /** Forgets a value that could not be encoded, because another member's copy replaces it. */
  discardDraft(): void {
    this.draft = undefined
    this.problem = null
  }

  /** Compares a follower's copy with this master's. Returns whether the follower may replace its copy. */
  offer(version: Version.Version): Effect.Effect<boolean> {
    return Effect.gen({ self: this }, function*() {
      const { holder } = this
      yield* this.settled
      if (!Version.contains(holder.table.held, version)) yield* this.flush
      const { reign } = this
      if (reign === undefined || !this.isServing) return false
      if (!Version.yieldsTo(holder.table.held, version, true)) {
        return yield* Effect.as(this.supersede(version, reign), true)
      }
      this.offers++
      holder.notify()
      return false
    })
  }

  /** Discards the writes that only `loser` has. */
  private supersede(loser: Version.Version, { epoch }: Reign.Reign): Effect.Effect<void> {
    if (Version.contains(this.holder.table.held, loser)) return Effect.void
    // A mark from 0.4.0 has no epoch and no history, so an outdated copy looks like one that has diverged.
    return loser.epoch === 0 ? this.commit(loser, epoch) : Effect.andThen(
      this.commit(loser, epoch),
      this.holder.lose("conflict", `had two masters; the updates that only epoch ${loser.epoch} had were discarded`)
    )
  }

  /** Takes the newest copy, and then starts to serve. */
  lead(reign: Reign.Reign): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      const { holder, offers } = this
      const tenure = holder.actor.peek(({ election }) => election.masterSince)
      this.blocked = undefined
      this.noteReplaced(reign)
      yield* this.flush
      this.recoveries++
      const isInherited = reign.kind === "granted" && Reign.isSuccessor(reign, this.inherited)
      this.inherited = undefined
      const hasServed = this.served?.tenure === tenure
      if (!isInherited) yield* this.recover(reign, hasServed)
      if (!holder.table.isFull) holder.table.reset(Version.initial, new Map(), true)
      this.served = { reign, tenure, offers }
      this.blocked = undefined
      this.replaced = undefined
      this.isSealed = false
      holder.notify()
      yield* holder.track(undefined)
    }).pipe(Effect.annotateLogs({ epoch: reign.epoch }))
  }

  /** Asks every member for its copy. A master that has left may still be running. */
  askAll(): Effect.Effect<Answers> {
    const { holder } = this
    const members = holder.actor.peek(({ self, topology: { nodes, trusted } }) =>
      [...nodes.values()].filter((node) =>
        node.id !== self.id &&
        (node.member.status === "left" ? node.bootId === this.replaced : trusted.includes(node))
      )
    )
    return Effect.forEach(
      members,
      (member) =>
        Effect.map(Effect.orElseSucceed(holder.ask(member), () => undefined), (answer) => ({ member, answer })),
      { concurrency: 64 }
    )
  }

  /** Notes the master that this one has replaced without a handover: its predecessor, or else a rival. */
  private noteReplaced(reign: Reign.Reign): void {
    if (reign === this.led) return
    this.led = reign
    const { kind, predecessor } = reign
    const { rival, self } = this.holder.actor.peek(({ election }) => election)
    if (predecessor?.bootId !== self.bootId) this.replaced = kind === "granted" ? undefined : predecessor?.bootId
    else if (rival !== undefined && rival.epoch >= predecessor.epoch) this.replaced = rival.bootId
  }

  /** Copies from the other members until none has a better copy. */
  private recover(reign: Reign.Reign, hasServed: boolean): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      const { holder } = this
      const began = yield* monotonicTime
      let mayBeFound = this.served === undefined && (yield* Grace.MayHaveRestarted)
      let answers = yield* this.askAll()
      // A master that takes its role back during a handover has replaced a successor that failed.
      const isInDoubt = (hasServed && this.isSealed) || (this.replaced !== undefined &&
        !answers.some(({ answer, member }) => member.bootId === this.replaced && answer !== undefined))
      if (isInDoubt) yield* holder.lose("failover", "lost its master, whose last updates may not have been copied")
      while (true) {
        const copies = answers.flatMap(({ answer, member }) =>
          answer?.version ? [{ member, version: answer.version, isLegacy: answer.isLegacy }] : []
        ).sort((a, b) => Version.compare(a.version, b.version))
        const now = yield* monotonicTime
        const isEmpty = copies.length === 0 && !holder.table.isFull
        const isUnsure = answers.some(({ answer, member }) =>
          answer === undefined ? isEmpty && member.member.status !== "left" : answer?.isMaster === true
        )
        const isEarly = mayBeFound && now < this.startedAt + discoveryTime
        // Copy even if it is too early to serve, because the members that hold the state may be stopping.
        const hasBest = !(isUnsure && now < began + patience) && (yield* this.takeBest(copies, reign, hasServed))
        if (hasBest && !isEarly) {
          if (isEmpty && isInDoubt) yield* holder.lose("reset", "starts empty, because no reachable member has a copy")
          return
        }
        if (!(yield* Grace.sleep(this.blocked === undefined ? pollInterval : "1 second"))) mayBeFound = false
        answers = yield* this.askAll()
      }
    })
  }

  /** Returns false if the best copy could not be loaded. */
  private takeBest(
    copies: ReadonlyArray<{ readonly member: Run; readonly version: Version.Version; readonly isLegacy: boolean }>,
    reign: Reign.Reign,
    hasServed: boolean
  ): Effect.Effect<boolean> {
    const { holder } = this
    return Effect.gen({ self: this }, function*() {
      for (const { isLegacy, member, version } of copies) {
        const own = holder.table.held
        if (!Version.yieldsTo(own, version, hasServed)) {
          yield* this.supersede(version, reign)
          continue
        }
        yield* isLegacy ? holder.copyLegacy(member, 0) : holder.receive(member, "recovery", Effect.void)
        this.discardDraft()
        this.recoveries++
        if (own !== undefined) yield* this.supersede(own, reign)
      }
      return true
    }).pipe(Effect.catch((error) => {
      if (error.isTransient) return Effect.succeed(false)
      // Serving an older copy would overwrite the good ones, so pass the role to a member that holds one.
      this.blocked = error
      holder.notify()
      const best = copies.filter(({ version }) => copies.every((other) => Version.compare(version, other.version) <= 0))
      return holder.track(error).pipe(
        Effect.andThen(Effect.forEach(
          best,
          ({ member }) => Effect.ignore(holder.actor.ask({ _tag: "HandoverAsked", to: member.id }))
        )),
        Effect.as(false)
      )
    }))
  }
}
