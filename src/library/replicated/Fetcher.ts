/** Fetches the keys that a worker's cache lacks from its replica. Concurrent reads of a key share one fetch.
 *
 * A request has no timeout of its own. The cache's feed uses the same connection, so while that keeps arriving, the
 * replica still has the request, and a retry would only queue behind it. Invariants: S5 (a read is recent, and
 * includes its member's own writes). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Version from "../cluster/state/Version.ts"
import type { Found } from "../cluster/StateRpc.ts"
import type { Run } from "../swim/Member.ts"
import * as Entries from "./Entries.ts"
import { FetchQueue, maxBatchSize, type Waiting } from "./FetchQueue.ts"
import type { Holder } from "./Holder.ts"

interface Fetched {
  readonly entry: Entries.Entry
  /** How far the replica's copy had come. */
  readonly sequence: number
}

interface Fetch extends Waiting {
  readonly result: Deferred.Deferred<Fetched | undefined>
  deadline: number
  readers: number
  /** The cache's mark when the key was last requested. */
  sentAt: string | undefined
}

/** Further reads wait for room. */
const maxFetches = 100_000
/** In milliseconds. */
const retryDelay = 50

/** Answers a request on a replica, with as many of its other keys as fit. */
export const answer = (holder: Holder, held: Version.Version, key: string, others: ReadonlyArray<string>): Found => {
  const now = holder.now()
  const read = (each: string): Pick<Found, "text" | "ttl"> => {
    const entry = holder.table.get(each)
    return { text: Entries.textAt(entry, now), ttl: entry && Entries.ttlAt(entry, now) }
  }

  const first = read(key)
  let size = first.text?.length ?? 0
  const fitting = others.map(read).filter(({ text }) => (size += text?.length ?? 0) <= maxBatchSize)
  return { mark: Version.mark(held), ...first, others: fitting }
}

export class Fetcher {
  private readonly fetches = new Map<string, Fetch>()
  private readonly queue = new FetchQueue<Fetch>()
  private readonly holder: Holder
  private readonly source: () => Run | undefined

  /** `source` returns the replica whose feed is arriving. */
  constructor(holder: Holder, source: () => Run | undefined) {
    this.holder = holder
    this.source = source
  }

  /** Returns undefined if the read must start over. */
  fetch(key: string, deadline: number): Effect.Effect<Entries.Entry | undefined> {
    return Effect.suspend(() => {
      const fetch = this.fetches.get(key) ?? this.enqueue(key, deadline)
      if (fetch === undefined) return Effect.delay(Effect.undefined, 10 * retryDelay)
      fetch.deadline = Math.max(fetch.deadline, deadline)
      fetch.readers++

      // An earlier request may miss a change that the cache has since passed, such as this member's own write.
      const { mark, version = Version.initial } = this.holder.table
      const needed = fetch.sentAt === undefined || fetch.sentAt === mark ? 0 : Version.latest(version)
      return Effect.andThen(this.dispatch, Deferred.await(fetch.result)).pipe(
        Effect.map((fetched) => fetched !== undefined && fetched.sequence >= needed ? fetched.entry : undefined),
        // Another reader's `dispatch` may have given up on this fetch. This read must not end in that call (A1).
        Effect.tap((entry) => entry === undefined ? Effect.yieldNow : Effect.void),
        Effect.ensuring(Effect.sync(() => fetch.readers--))
      )
    })
  }

  private enqueue(key: string, deadline: number): Fetch | undefined {
    if (this.fetches.size >= maxFetches) return undefined
    const since = this.holder.now()
    const fetch: Fetch = { key, since, deadline, readers: 0, sentAt: undefined, result: Deferred.makeUnsafe() }
    this.fetches.set(key, fetch)
    this.queue.add(fetch)
    return fetch
  }

  private settle(fetch: Fetch, fetched: Fetched | undefined): void {
    this.fetches.delete(fetch.key)
    Deferred.doneUnsafe(fetch.result, Exit.succeed(fetched))
  }

  /** Starts as many requests as there is room for. They outlive the reader that happens to start them. */
  private readonly dispatch: Effect.Effect<void> = Effect.uninterruptible(Effect.gen({ self: this }, function*() {
    const { holder, queue } = this
    const source = this.source()
    if (source === undefined) return queue.takeAll().forEach((fetch) => this.settle(fetch, undefined))

    while (queue.hasRoom) {
      // The readers of these keys are about to time out.
      for (const { key } of queue.shed(holder.now())) this.fetches.delete(key)

      const taken = queue.next(holder.now())
      for (const { key, readers } of taken) if (readers === 0) this.fetches.delete(key)
      const [first, ...others] = taken.filter(({ readers }) => readers > 0)
      if (first === undefined) continue
      yield* Effect.forkDetach(this.request(source, first, others))
    }
  }))

  /** Takes its place in the window at once. It keeps that until the cache has caught up, so that a flood of reads cannot
   * starve the feed. */
  private request(source: Run, first: Fetch, others: ReadonlyArray<Fetch>): Effect.Effect<void> {
    const { holder, holder: { name, table } } = this
    const batch = [first, ...others]
    const end = this.queue.begin(batch)
    const isLost = (): boolean => this.source() !== source
    return Effect.gen({ self: this }, function*() {
      const began = holder.now()
      for (const fetch of batch) fetch.sentAt = table.mark
      const payload = { name, key: first.key, ...others.length > 0 && { others: others.map(({ key }) => key) } }
      // The feed reports why its source has failed.
      const found = yield* Effect.raceFirst(
        Effect.orElseSucceed(holder.call(source, undefined, (client) => client.StateGet(payload)), () => undefined),
        Effect.as(holder.until(isLost), undefined)
      )
      if (found === undefined) {
        yield* Effect.sleep(retryDelay)
        end(undefined)
        return batch.forEach((fetch) => this.settle(fetch, undefined))
      }

      const took = holder.now() - began
      holder.transfers.fetchedAt = holder.runningTime()
      // The cache must reach the same version, so that no later read can go back.
      const version = Version.fromMark(found.mark)
      const isCaughtUp = (): boolean => Version.contains(table.version, version)
      yield* holder.until(() => isCaughtUp() || isLost() || holder.now() > first.deadline)

      const values = [found, ...found.others]
      for (const fetch of batch.slice(values.length)) fetch.sentAt = undefined
      end({ sizes: values.map(({ text }) => text?.length ?? 0), took })
      for (const [at, fetch] of batch.slice(0, values.length).entries()) {
        const { text = null, ttl } = values[at] ?? {}
        const entry = Entries.make(fetch.key, text, Entries.absent(fetch.key), ttl === undefined ? ttl : began + ttl)
        table.cache(entry, found.mark)
        this.settle(fetch, isCaughtUp() ? { entry, sequence: Version.latest(version) } : undefined)
      }
    }).pipe(Effect.andThen(this.dispatch))
  }
}
