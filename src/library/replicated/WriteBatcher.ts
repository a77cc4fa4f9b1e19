/** Combines the writes that a member forwards to the master. A write is sent at once if no other is in flight. The
 * slower the master responds, the more writes share a call, so its cost per write falls as its load rises. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import { type NoMaster, PartUnavailable } from "../cluster/ClusterError.ts"
import type { Write } from "../cluster/StateRpc.ts"
import { sizeOf } from "./Entries.ts"

/** How long a batch waits for the calls in flight. */
const maxDelay = "50 millis"
const maxWrites = 256
/** Larger entries are sent alone, so that a batch always fits in an RPC frame. */
const maxSharedSize = 4096

type Failure = NoMaster | PartUnavailable

class Queued<A>
  extends Request.Class<{ readonly write: Write; readonly latest: (() => Write) | undefined }, A, Failure>
{
  isAwaited = true
}

/** Sends a batch. It calls `take` for each attempt, and returns the master's response to the last one. */
export type Send<A> = (take: () => ReadonlyArray<Write>) => Effect.Effect<ReadonlyArray<A>, Failure>

/** Queues a write. With `latest`, each attempt sends the write that this returns instead. */
export type Batcher<A> = (write: Write, latest?: () => Write) => Effect.Effect<A, Failure>

export const make = <A>(send: Send<A>): Batcher<A> => {
  const idle = Latch.makeUnsafe(true)
  let inFlight = 0
  const runAll = Effect.fnUntraced(function*(queued: ReadonlyArray<Request.Entry<Queued<A>>>) {
    inFlight++
    idle.closeUnsafe()
    const outcomes = yield* send(() => {
      // Retrying an interrupted write could overwrite its caller's next one.
      queued = queued.filter(({ request }) => request.isAwaited)
      return queued.map(({ request }) => request.latest?.() ?? request.write)
    }).pipe(
      Effect.ensuring(Effect.sync(() => --inFlight === 0 && idle.openUnsafe())),
      // The call that fills a batch runs it, and a local master responds at once. The other calls must not end in it (A1).
      Effect.ensuring(Effect.yieldNow)
    )
    for (const [at, entry] of queued.entries()) {
      const outcome = outcomes[at]
      entry.completeUnsafe(
        outcome !== undefined ? Exit.succeed(outcome) : Exit.fail(
          new PartUnavailable({ detail: "the master did not acknowledge the write", isTransient: false })
        )
      )
    }
  })
  const resolver = RequestResolver.makeWith<Queued<A>>({
    batchKey: ({ request: { write } }) => sizeOf(write) + (write.expected?.length ?? 0) > maxSharedSize ? write : null,
    delay: Effect.suspend(() => inFlight === 0 ? Effect.yieldNow : Effect.ignore(Effect.timeout(idle.await, maxDelay))),
    collectWhile: ({ size }) => size < maxWrites,
    runAll
  })
  return (write, latest) =>
    Effect.suspend(() => {
      const queued = new Queued<A>({ write, latest })
      return Effect.onInterrupt(Effect.request(queued, resolver), () => Effect.sync(() => queued.isAwaited = false))
    })
}
