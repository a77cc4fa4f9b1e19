/** Combines the writes that a member forwards to the master. A write is sent at once if no other is in flight. The
 * slower the master responds, the more writes share a call, so its cost per write falls as its load rises. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import { type NoMaster, PartUnavailable } from "../cluster/ClusterError.ts"
import type { Rejections } from "../cluster/StateRpc.ts"
import type * as Table from "./Table.ts"

/** How long a batch waits for the calls in flight. */
const maxDelay = "50 millis"
const maxWrites = 256
/** Larger entries are sent alone, so that a batch always fits in an RPC frame. */
const maxSharedSize = 4096

type Failure = NoMaster | PartUnavailable

class Write<A> extends Request.Class<{ readonly entry: Table.Entry<A> }, void, Failure> {
  isAwaited = true
}

/** Sends a batch. It calls `take` for each attempt, and returns the master's response to the last one. */
export type Send<A> = (take: () => ReadonlyArray<Table.Entry<A>>) => Effect.Effect<Rejections, Failure>

export const make = <A>(send: Send<A>): (entry: Table.Entry<A>) => Effect.Effect<void, Failure> => {
  const idle = Latch.makeUnsafe(true)
  let inFlight = 0
  const runAll = Effect.fnUntraced(function*(writes: ReadonlyArray<Request.Entry<Write<A>>>) {
    inFlight++
    idle.closeUnsafe()
    const rejections = yield* send(() => {
      // Retrying an interrupted write could overwrite its caller's next one.
      writes = writes.filter(({ request }) => request.isAwaited)
      return writes.map(({ request }) => request.entry)
    }).pipe(Effect.ensuring(Effect.sync(() => --inFlight === 0 && idle.openUnsafe())))
    for (const [at, write] of writes.entries()) {
      const detail = rejections[at] === undefined ? "the master did not acknowledge the write" : rejections[at]
      write.completeUnsafe(detail === null ? Exit.void : Exit.fail(new PartUnavailable({ detail, isTransient: false })))
    }
  })
  const resolver = RequestResolver.makeWith<Write<A>>({
    batchKey: ({ request: { entry } }) => entry.key.length + (entry.text?.length ?? 0) > maxSharedSize ? entry : null,
    delay: Effect.suspend(() => inFlight === 0 ? Effect.yieldNow : Effect.ignore(Effect.timeout(idle.await, maxDelay))),
    collectWhile: ({ size }) => size < maxWrites,
    runAll
  })
  return (entry) =>
    Effect.suspend(() => {
      const write = new Write({ entry })
      return Effect.onInterrupt(Effect.request(write, resolver), () => Effect.sync(() => write.isAwaited = false))
    })
}
