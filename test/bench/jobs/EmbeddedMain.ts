/** The counterpart of BullMQ's `worker` role: a `PersistedQueue` on the embedded store, without the rest of a node. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Path from "node:path"
import process from "node:process"
import { createInterface } from "node:readline"
import { alwaysCurrent, Trust } from "../../../src/library/cluster/Trust.ts"
import * as JobDatabase from "../../../src/platform/jobs/database/JobDatabase.ts"
import * as EmbeddedStore from "../../../src/platform/jobs/store/EmbeddedStore.ts"
import * as JobPeers from "../../../src/platform/jobs/store/JobPeers.ts"

const [dir = "", body = "", workers] = process.argv.slice(2)
const concurrency = Number(workers)

await Effect.runPromise(Effect.scoped(Effect.gen(function*() {
  const disk = yield* JobDatabase.make({ file: Path.join(dir, "jobs.db"), self: "n1" })
  const { store } = yield* EmbeddedStore.make({ disk, peers: JobPeers.none("n1") }).pipe(
    Effect.provideService(Trust, alwaysCurrent)
  )
  const factory = yield* Effect.provideService(PersistedQueue.makeFactory, PersistedQueue.PersistedQueueStore, store)
  const queue = yield* factory.make({ name: "work", schema: Schema.String })
  const done = Latch.makeUnsafe()
  let pending = 0
  const work = Effect.map(queue.take(() => Effect.void), () => --pending === 0 && done.openUnsafe())
  yield* Effect.replicateEffect(Effect.forkScoped(Effect.forever(work)), concurrency)
  process.stdout.write("ready\n")
  const lines = Stream.fromAsyncIterable(createInterface({ input: process.stdin }), String)
  yield* Stream.runForEach(
    lines,
    Effect.fnUntraced(function*(line) {
      pending = Number(line)
      done.closeUnsafe()
      yield* Effect.replicateEffect(queue.offer(body), pending, { concurrency, discard: true })
      yield* done.await
      yield* store.counts("node") // waits for the last outcomes to be durable
      process.stdout.write("done\n")
    })
  )
})))
