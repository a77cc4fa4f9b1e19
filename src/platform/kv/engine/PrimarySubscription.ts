/** Watches keys on the embedded engine. Only the primary serves this, because it applies each batch last. Another holder
 * could show a write that a failover then undoes. */
import * as Effect from "effect/Effect"
import type * as KvLink from "../../../contract/protocol/KvLink.ts"
import { stale } from "../KvSchemas.ts"
import type { Request, StoreView } from "../StoreView.ts"
import { type Refusal, type Subscription, unavailable } from "./Engine.ts"

/** Sends a request to the primary, and retries while the holders change. */
export type Send = <A>(request: (term: string) => Request<A>) => Effect.Effect<A, Refusal>

/** After this long, the primary must confirm again that it has a lease. */
const waitMs = 5000
const slackMs = 2000

export const make = (store: StoreView, send: Send, pass: string): Subscription => {
  let session: string | undefined
  let number = 0
  const request = (term: string, reads: ReadonlyArray<KvLink.Get>, forgotten: ReadonlyArray<string>) => {
    number++
    return { term, pass, session, number, reads, forgotten }
  }

  /** It bypasses `send`, which takes a slow response for a sign of trouble. */
  const awaitChanges = Effect.suspend(() => {
    const layout = store.known
    const primary = layout?.active[0]?.node
    if (layout === undefined || primary === undefined || session === undefined) return Effect.fail(stale())

    const payload = { ...request(layout.id, [], []), hops: 0, waitMs }
    const answered = store.call(primary, (peer) => peer.KvWatch(payload), { timeoutMs: waitMs + slackMs })
    return Effect.raceFirst(answered, Effect.andThen(store.superseded(layout), stale()))
  })

  return {
    read: (reads, forgotten) => {
      const sent = send((term) => {
        const payload = { ...request(term, reads, forgotten), hops: 1, waitMs: 0 }
        return (peer) => peer.KvWatch(payload)
      })
      return Effect.map(sent, (reading) => {
        const isNew = reading.session !== session
        session = reading.session
        return { ...reading, isNew }
      })
    },
    changes: awaitChanges.pipe(
      Effect.filterOrFail((reading) => reading.session === session, () => stale()),
      Effect.mapBoth({ onSuccess: ({ changed }) => changed, onFailure: ({ message }) => unavailable(message) })
    )
  }
}
