/** The side of a state that receives it: a replica follows the master, and a worker reads from a replica. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type { PartUnavailable } from "../cluster/ClusterError.ts"
import * as HandoverDriver from "../cluster/state/HandoverDriver.ts"
import * as Rendezvous from "../cluster/state/Rendezvous.ts"
import * as Version from "../cluster/state/Version.ts"
import type { Run } from "../swim/Member.ts"
import type { Holder } from "./Holder.ts"
import type { Master } from "./Master.ts"
import type { Entry } from "./Table.ts"

/** A member that has become a worker keeps its copy current for this long, while the new replicas load theirs. */
const lingerTime = "15 seconds"
const loadTimeout = "10 seconds"
const getTimeout = "1 second"
/** How many replicas a worker tries, starting with its own. */
const maxReplicas = 3

export class Follower<A> {
  /** Whether the current master has accepted this member's copy and sent its own. */
  isCurrent = false
  /** Set while this member cannot decode the changes. */
  failure: PartUnavailable | undefined
  /** Whether the application has read the state. A worker subscribes to its replica only then. */
  isReading = false
  /** Counts the handovers to this member that had to restart its subscription. */
  invitations = 0
  private readonly holder: Holder<A>
  private readonly master: Master<A>

  constructor(holder: Holder<A>, master: Master<A>) {
    this.holder = holder
    this.master = master
  }

  get isSuccessor(): boolean {
    return this.holder.actor.peek(({ succession }) => HandoverDriver.isFollowing(succession))
  }

  /** The replicas that this member reads from, in order of preference. */
  get replicas(): ReadonlyArray<Run> {
    return this.holder.actor.peek(({ self, topology }) =>
      Rendezvous.order(self.id, topology.assignment.replicas.filter(({ id }) => id !== self.id), maxReplicas)
    )
  }

  private readonly succeeded: Effect.Effect<void> = Effect.suspend(() => {
    this.master.discardDraft()
    this.isCurrent = true
    this.failure = undefined
    return this.holder.track(undefined)
  })

  /** Repeats a subscription. An unreachable master is a matter for the election, so it is not reported here. */
  private repeat(subscribe: Effect.Effect<void, PartUnavailable>): Effect.Effect<never> {
    return Effect.forever(Effect.catch(subscribe, (error) => {
      this.isCurrent = false
      if (error.isTransient) return Effect.sleep("100 millis")
      this.failure = error
      this.holder.notify()
      return Effect.andThen(this.holder.track(error), Effect.sleep("1 second"))
    }))
  }

  /** Keeps a full copy of the master's state. A master that runs 0.4.0 must be polled. */
  follow(master: Run, epoch: number): Effect.Effect<never> {
    const { holder } = this
    const poll = holder.copyLegacy(master, epoch).pipe(
      Effect.andThen(this.succeeded),
      Effect.andThen(Effect.sleep(holder.options.interval)),
      Effect.forever
    )
    return Effect.andThen(
      this.master.flush,
      this.repeat(Effect.flatMap(holder.ask(master), (answer) =>
        answer === null
          ? Effect.sleep("1 second")
          : answer.isLegacy
          ? poll
          : holder.receive(master, "replica", this.succeeded)))
    )
  }

  /** Gives up the full copy once the master has it, unless this member is about to become master. */
  readonly linger: Effect.Effect<void> = Effect.suspend(() =>
    Effect.repeat(Effect.sleep(lingerTime), { until: () => this.isCurrent && !this.isSuccessor }).pipe(
      Effect.map(() => {
        this.holder.table.release()
        this.holder.notify()
      })
    )
  )

  /** Keeps the cache current. */
  subscribe(replicas: ReadonlyArray<Run>): Effect.Effect<never> {
    const { holder } = this
    return this.repeat(
      Effect.firstSuccessOf(
        replicas.map((replica) =>
          Effect.flatMap(holder.ask(replica), (answer) =>
            answer === null || answer.isLegacy
              ? Effect.fail(holder.fail(`cannot be read from ${replica.id}`, true))
              : holder.receive(replica, "cache", this.succeeded))
        )
      )
    )
  }

  /** Loads the master's state for a handover. If `mark` is set, the master has paused writes at that mark. */
  load(from: Run, mark: string | undefined): Effect.Effect<void, PartUnavailable> {
    const { holder, master } = this
    const has = (version: Version.Version) => holder.table.isFull && Version.contains(holder.table.held, version)
    return Effect.gen({ self: this }, function*() {
      const reign = holder.actor.peek(({ election }) => election.reign)
      const final = mark === undefined ? undefined : Version.fromMark(mark, undefined)
      if (mark === undefined && !this.isCurrent) {
        this.failure = undefined
        this.invitations++
        holder.notify()
      }
      if (final === undefined || !has(final)) {
        const answer = yield* holder.ask(from)
        if (answer?.problem) return yield* holder.fail(answer.problem)
        if (answer?.isLegacy) yield* holder.copyLegacy(from, reign?.epoch ?? 0)
        const needed = final ?? answer?.version
        // A master without a usable copy has nothing to pass on. Its successor asks the other members instead.
        if (!needed || !Version.isWritten(needed)) return
        yield* holder.until(() => has(needed) || this.failure !== undefined)
        if (this.failure !== undefined && !has(needed)) return yield* this.failure
      }
      if (Version.isWritten(final)) master.inherited = reign
    }).pipe(Effect.timeoutOrElse({ duration: loadTimeout, orElse: () => holder.fail("did not load in time", true) }))
  }

  /** Returns the entry from this member's copy or cache, or undefined if another member must be asked. */
  peek(key: string): Entry<A> | undefined {
    const { holder: { table }, master } = this
    if (master.reign === undefined ? this.failure !== undefined : !master.isServing) return undefined
    if (master.draft !== undefined) return { key, text: "", value: master.draft.value }
    return master.pending.get(key) ?? table.entries.get(key) ??
      (table.isFull ? { key, text: null, value: undefined } : undefined)
  }

  startReading(): void {
    if (this.isReading) return
    this.isReading = true
    this.holder.notify()
  }

  /** Reads an entry locally or from a replica, and retries for five seconds. */
  read(key: string): Effect.Effect<Entry<A>, PartUnavailable> {
    const { holder, master } = this
    const attempt = Effect.suspend(() => {
      this.startReading()
      const entry = this.peek(key)
      if (entry !== undefined) return Effect.succeed(entry)
      const replicas = master.reign === undefined ? this.replicas : []
      const failure = master.reign === undefined ? this.failure : master.blocked
      if (failure !== undefined || replicas.length === 0) {
        return Effect.fail(failure ?? holder.fail("has no reachable copy yet", true))
      }
      return Effect.flatMap(
        Effect.firstSuccessOf(replicas.map((replica) => this.get(replica, key))),
        ({ mark, text }) =>
          Effect.tap(holder.decode(key, text), (entry) => Effect.sync(() => holder.table.cache(entry, mark)))
      )
    })
    return Effect.catch(
      attempt,
      () =>
        Effect.retry(attempt, { schedule: Schedule.spaced("50 millis").pipe(Schedule.upTo({ duration: "5 seconds" })) })
    )
  }

  private get(replica: Run, key: string) {
    const { holder } = this
    return holder.call(replica, getTimeout, (client) =>
      Effect.catchDefect(
        client.StateGet({ name: holder.options.name, key }),
        () => Effect.fail(holder.fail(`cannot be read from ${replica.id}, which may run an older release`, true))
      ))
  }
}
