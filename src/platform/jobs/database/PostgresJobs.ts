/** Opens the PostgreSQL job store. Any jobs left in the embedded store are moved to PostgreSQL as they become due. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Redacted from "effect/Redacted"
import { SqlClient } from "effect/sql/SqlClient"
import * as Stream from "effect/Stream"
import * as Background from "../../../library/actor/Background.ts"
import * as Problems from "../../../library/actor/Problems.ts"
import * as QueueSetting from "../../config/QueueSetting.ts"
import type { JobPeers } from "../store/JobPeers.ts"
import { type JobStoreError, Postponed, type Service } from "../store/JobStore.ts"
import * as PostgresStore from "../store/PostgresStore.ts"
import * as PostgresClient from "./PostgresClient.ts"

export interface Options extends Omit<PostgresStore.Options, "label"> {
  readonly url: Redacted.Redacted
  readonly embedded: Service
  readonly peers: JobPeers
}

const moversPerQueue = 8

/** The PostgreSQL store reports why a job cannot be moved. */
const move = (from: Service, to: Service, name: string) =>
  from.take({ name, maxAttempts: Number.MAX_SAFE_INTEGER, retryDelay: () => Effect.succeed(Duration.zero) }).pipe(
    Effect.flatMap(({ element, id }) => to.enqueue({ name, id, element, isCustomId: true })),
    Effect.mapError(() => new Postponed({ delayMs: 0 })),
    Effect.scoped,
    Effect.catch(() => Effect.sleep("5 seconds")),
    Effect.forever
  )

/** Reports the peers that still use the embedded store. A node has to restart to change its store, so each process is
 * asked only until it responds. */
const watchPeers = Effect.fnUntraced(function*(peers: JobPeers) {
  const known = new Map<string, { readonly bootId: number; readonly isEmbedded: boolean }>()
  while (true) {
    const nodes = yield* peers.nodes
    for (const [id, { bootId }] of known) if (!nodes.some((_) => _.id === id && _.bootId === bootId)) known.delete(id)
    yield* Effect.forEach(
      nodes.filter(({ id }) => !known.has(id)),
      ({ bootId, id }) =>
        peers.call(id, (_) => _.JobIsEmbedded({})).pipe(
          Effect.map((isEmbedded) => known.set(id, { bootId, isEmbedded })),
          Effect.timeout("5 seconds"),
          Effect.ignore
        ),
      { concurrency: 16 }
    )
    const others = [...known].filter(([, { isEmbedded }]) => isEmbedded).map(([id]) => id)
    yield* others.length === 0 ? Problems.resolve("jobs/mixed") : Problems.report("jobs/mixed", {
      check: "jobs",
      message: `this node keeps jobs in PostgreSQL, but the embedded store is used by ${others.join(", ")}`,
      remedy: "Give every node the same --queue. Until then, an idempotency key can be accepted once in each store."
    })
    yield* Effect.sleep("5 seconds")
  }
})

export const make = Effect.fnUntraced(function*({ embedded, peers, url, ...options }: Options) {
  const store = yield* Effect.provideServiceEffect(
    PostgresStore.make({ ...options, label: QueueSetting.labelOf(url) }),
    SqlClient,
    PostgresClient.make(url)
  )
  const seen = new Set<string>()
  const forget = Effect.sync(() => seen.clear())
  yield* Background.fork(
    "job migration",
    Stream.runForEach(Stream.filter(embedded.queues, (name) => !seen.has(name)), (name) => {
      seen.add(name)
      return Effect.replicateEffect(
        Background.fork(`job migration of ${name}`, move(embedded, store, name)),
        moversPerQueue
      )
    }).pipe(Effect.ensuring(forget))
  )
  yield* Background.fork("job store comparison", watchPeers(peers))
  /** Looks for a job that has not been moved yet if the database does not have it. */
  const inEither = <A>(lookUp: (store: Service) => Effect.Effect<Option.Option<A>, JobStoreError>) =>
    Effect.filterOrElse(lookUp(store), Option.isSome, () => lookUp(embedded))
  const service: Service = {
    ...store,
    get: (id) => inEither((_) => _.get(id)),
    retry: (id) => inEither((_) => _.retry(id)),
    cancel: (id) => inEither((_) => _.cancel(id)),
    list: (filter) => (filter.held === true ? embedded : store).list(filter),
    handOver: Effect.andThen(store.handOver, embedded.handOver)
  }
  return service
})
