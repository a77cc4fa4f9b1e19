/** Reads from this node's copy under its lease. If the results rest on a batch in `Doubt`, it asks the other holders
 * about that batch before it returns them. */
import * as Effect from "effect/Effect"
import type { Reader } from "./database/Copy.ts"
import * as Doubt from "./Doubt.ts"
import type { Payload } from "./KvRpc.ts"
import { type KvError, type Result, stale } from "./KvSchemas.ts"
import type { Parts } from "./Primary.ts"
import type { StoreView } from "./StoreView.ts"

const witnessTimeoutMs = 1000

/** Returns undefined if the batch lasts, and otherwise a node that probably lacks it. The first answer decides, so that
 * a holder's failure pauses no read. */
const findDoubter = (store: StoreView, question: Doubt.Question): Effect.Effect<string | undefined, KvError> => {
  const { layout, own } = question
  if (Doubt.areNeeded(layout, [own])) return Effect.undefined

  return Effect.raceAll(
    layout.active.filter(({ copy }) => copy !== own).map(({ node }) =>
      Effect.map(
        store.call(node, (peer) => peer.KvState({}), { timeoutMs: witnessTimeoutMs }),
        (witness) => Doubt.isSettledBy(question, witness) ? undefined : node
      )
    )
  )
}

export const run = Effect.fnUntraced(function*(
  { local, store }: Pick<Parts, "local" | "store">,
  reader: Reader,
  payload: Payload<"KvReadConsistently">
): Effect.fn.Return<ReadonlyArray<Result>, KvError> {
  const { question, results } = yield* local.disk.readConsistently({ ...reader, reads: payload.reads })
  if (question === undefined) return results

  const doubter = yield* findDoubter(store, question)
  if (doubter === undefined) return yield* Effect.as(local.disk.confirm(question), results)

  // The write is not acknowledged yet, so the earlier value is current. This takes one more hop than other requests have.
  if (payload.hops < 0) return yield* stale("a write to these keys is in progress")
  return yield* store.call(doubter, (peer) => peer.KvReadConsistently({ ...payload, hops: -1 }), {
    timeoutMs: witnessTimeoutMs
  })
})
