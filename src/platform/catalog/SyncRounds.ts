/** Decides when and with whom this node compares its catalog.
 *
 * A node compares with its uplink: a worker node with its replica, and a replica with the master. If that fails, it
 * tries other uplinks and then random peers. A node that learns something this way prompts its neighbors in the tiers to
 * compare too, so missed changes spread without waiting for a timer, and rounds can be rare while nothing differs. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import * as Problems from "../../library/actor/Problems.ts"
import type { Unreachable } from "../../library/cluster/PeerClient.ts"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import * as Uplinks from "../../library/cluster/state/Uplinks.ts"
import * as CatalogPeers from "./CatalogPeers.ts"
import * as CatalogState from "./CatalogState.ts"
import type { RecordStore } from "./RecordStore.ts"

/** The shortest time between rounds, before jitter. */
export const intervalMs = 2000
/** Each round that finds no difference doubles the time until the next, up to this limit. */
const idleIntervalMs = 10_000
const maxUplinks = 3
/** An uplink may respond although it is cut off from the rest, so one round in this many uses a random peer. */
const randomEvery = 30
/** The number of consecutive failed rounds that is reported as a problem. This takes up to a minute. */
const maxFailedRounds = 9

/** Sleeps for between half of `ms` and all of it. */
export const jittered = (ms: number): Effect.Effect<void> =>
  Effect.flatMap(Random.nextIntBetween(ms / 2, ms), Effect.sleep)

interface Parts {
  readonly peers: CatalogPeers.CatalogPeers["Service"]
  readonly recordStore: RecordStore
  /** Pulls missing records from a member. */
  readonly pull: (id: string) => Effect.Effect<unknown, Unreachable>
  /** Runs after every round. */
  readonly afterRound: Effect.Effect<void>
}

const syncProblem = ({ detail, id }: Unreachable): Problems.Problem => ({
  check: "streams",
  message: `cannot sync the catalog with its peers, so it may miss changes such as revocations (${id}: ${detail})`,
  remedy: "Allow connections from this node to the --rpc port of the other nodes."
})

export class SyncRounds {
  private readonly parts: Parts
  private readonly isDue = Latch.makeUnsafe(true)
  /** The latest member that reported a different digest. */
  private other: string | undefined
  private hasNews = false
  private rounds = 0
  private failures = 0
  private waitMs = intervalMs

  constructor(parts: Parts) {
    this.parts = parts
  }

  /** Starts a round as soon as the shortest interval allows. */
  wake(): void {
    this.waitMs = intervalMs
    this.isDue.openUnsafe()
  }

  /** Schedules a pull from a member that reported a different digest. */
  differs(id: string): void {
    this.other = id
    this.wake()
  }

  /** Records that a pull brought records that this node's neighbors may be missing too. */
  learned(): void {
    this.hasNews = true
    this.wake()
  }

  private readonly choose = Effect.fnUntraced({ self: this }, function*(this: SyncRounds, view: ClusterView) {
    const uplink = Uplinks.own(view, maxUplinks)[this.failures]
    if (uplink !== undefined && ++this.rounds % randomEvery !== 0) return uplink
    const others = CatalogPeers.others(view)
    return others[yield* Random.nextIntBetween(0, others.length, { halfOpen: true })]
  })

  private readonly round: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { afterRound, peers, pull, recordStore } = this.parts
    const view = yield* peers.view
    const asked = this.other
    this.other = undefined
    const target = yield* this.choose(view)
    if (asked !== undefined && asked !== target) yield* Effect.ignore(pull(asked))
    const result = yield* Effect.result(target === undefined ? Effect.void : pull(target))
    if (Result.isSuccess(result)) {
      this.failures = 0
      yield* Problems.resolve("catalog/sync")
    } else if (++this.failures >= maxFailedRounds) yield* Problems.report("catalog/sync", syncProblem(result.failure))
    if (this.hasNews) {
      this.hasNews = false
      const whole = CatalogState.digest(recordStore.state)
      const prompt = (id: string) => peers.call({ id, within: "1 second" }, (_) => _.CatalogCompare({ whole }))
      yield* Effect.forEach(Uplinks.downlinks(view), (id) => Effect.ignore(prompt(id)), { concurrency: 16 })
    }
    yield* afterRound
    // Once every uplink has failed, the cluster may be overloaded, so the rounds back off.
    if (this.failures > 0 ? this.failures <= maxUplinks : recordStore.pending.length > 0) this.wake()
  })

  readonly run: Effect.Effect<never> = Effect.forever(Effect.gen({ self: this }, function*() {
    const waitMs = this.waitMs
    this.waitMs = Math.min(2 * waitMs, idleIntervalMs)
    yield* jittered(intervalMs)
    if (!this.isDue.isOpen()) yield* Effect.timeoutOption(this.isDue.await, waitMs - intervalMs)
    this.isDue.closeUnsafe()
    yield* this.round
  }))
}
