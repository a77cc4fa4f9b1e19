/** Opens the PostgreSQL job store. Any jobs left in the embedded store are moved to PostgreSQL as they become due. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import { SqlClient } from "effect/sql/SqlClient"
import * as Stream from "effect/Stream"
import { Postponed, type Service } from "../../jobs/store/JobStore.ts"
import * as PostgresStore from "../../jobs/store/PostgresStore.ts"
import * as PostgresClient from "./PostgresClient.ts"

export interface Options extends Omit<PostgresStore.Options, "label"> {
  readonly url: Redacted.Redacted
  readonly embedded: Service
}

const moversPerQueue = 8

const move = (from: Service, to: Service, name: string) =>
  from.take({ name, maxAttempts: Number.MAX_SAFE_INTEGER, retryDelay: () => Effect.succeed(Duration.zero) }).pipe(
    Effect.flatMap(({ element, id }) => to.enqueue({ name, id, element, isCustomId: true })),
    Effect.mapError(() => new Postponed({ delayMs: 0 })),
    Effect.scoped,
    Effect.catch(() => Effect.sleep("5 seconds")),
    Effect.forever
  )

export const make = Effect.fnUntraced(function*({ embedded, url, ...options }: Options) {
  // Label the store with only the host and path, because the URL's user info or query may contain a password.
  const { host, pathname } = new URL(Redacted.value(url))
  const store = yield* Effect.provideServiceEffect(
    PostgresStore.make({ ...options, label: host + pathname }),
    SqlClient,
    PostgresClient.make(url)
  )
  const seen = new Set<string>()
  yield* Effect.forkScoped(Stream.runForEach(Stream.filter(embedded.queues, (name) => !seen.has(name)), (name) => {
    seen.add(name)
    return Effect.replicateEffect(Effect.forkScoped(move(embedded, store, name)), moversPerQueue)
  }))
  const service: Service = { ...store, handOver: Effect.andThen(store.handOver, embedded.handOver) }
  return service
})
