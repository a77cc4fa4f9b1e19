/** The embedded engine as its callers see it: finds the holders, and retries while they change. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Handlers } from "../KvRpc.ts"
import { KvError } from "../KvSchemas.ts"
import type { Layout } from "../Layout.ts"
import * as StoreView from "../StoreView.ts"
import { closed, deadlineMs, type Engine, type Refusal, type Snapshot, type Timing, unavailable } from "./Engine.ts"

/** A call that takes this long asks the master whether the holders have changed. */
const slowMs = 1000
const writeTimeoutMs = 7000
/** How long an obstacle must last before calls stop waiting for it, as when nodes start one after the other. */
const obstacleMs = 5000
const maxBackoffMs = 250

/** Fails once an attempt has taken too long, or its term has ended. */
const abandon = (store: StoreView.StoreView, layout: Layout, timeoutMs: number): Effect.Effect<never, KvError> =>
  Effect.flatMap(Effect.sleep(slowMs), () =>
    Effect.raceAll([
      Effect.forever(Effect.andThen(Effect.sync(store.nudge), Effect.sleep(slowMs))),
      store.superseded(layout),
      Effect.sleep(Math.max(0, timeoutMs - slowMs))
    ]).pipe(Effect.flatMap(() => new KvError({ reason: "unreachable", message: "a holder is not responding" }))))

/** Another node may reach a holder that this one cannot, or has not heard of. */
const relayOf = ({ self, view }: StoreView.StoreView, { absent }: Layout, turn: number): string | undefined => {
  const relays = StoreView.candidates(view).filter(({ id }) => id !== self && !absent.some(({ node }) => node === id))
  return relays[turn % relays.length]?.id
}

const makeSend = (store: StoreView.StoreView, own: Handlers) =>
  Effect.fnUntraced(
    function*<A>(
      { kind, since }: Timing,
      request: (term: string) => StoreView.Request<A>
    ): Effect.fn.Return<A, Refusal> {
      store.isUsed = true
      const began = store.now()
      let cause = "the master has not named its holders"
      let tried: Layout | undefined
      let unreached = 0
      for (let failures = 0;; failures++) {
        const layout = store.known
        const isBlocked = store.obstacle !== undefined && store.now() > store.obstacle.since + obstacleMs &&
          store.now() < store.reviewedAt + obstacleMs
        if (isBlocked && (kind === "write" || failures > 4)) break
        if (layout !== undefined) {
          if (layout !== tried) unreached = 0
          tried = layout
          const relay = unreached % 2 === 1 ? relayOf(store, layout, unreached >> 1) : undefined
          const attempt = relay === undefined ? request(layout.id)(own) : store.call(relay, request(layout.id))
          const timeoutMs = kind === "write" ? writeTimeoutMs : (store.now() - began) / 2
          const leftMs = since + deadlineMs - store.now()
          const result = yield* Effect.result(
            Effect.raceFirst(attempt, abandon(store, layout, Math.min(timeoutMs, leftMs)))
          )
          if (Result.isSuccess(result)) return result.success
          if (result.failure.reason === "closed") return yield* Effect.fail(closed)
          cause = result.failure.message
          if (relay !== undefined || result.failure.reason === "unreachable") unreached++
        }
        if (store.now() >= since + deadlineMs) break
        store.nudge()
        yield* Effect.timeoutOption(store.superseded(layout), Math.min(maxBackoffMs, 5 * 2 ** failures))
      }
      store.nudge()
      return yield* Effect.fail(unavailable(store.obstacle?.message ?? cause))
    }
  )

const toSnapshot = (
  store: StoreView.StoreView,
  { node, scan }: { readonly node: string; readonly scan: string }
): Snapshot => {
  const call = <A>(request: StoreView.Request<A>) =>
    store.call(node, request, { isBulk: true }).pipe(
      Effect.retry({ times: 2, while: ({ reason }) => reason === "unreachable" }),
      Effect.mapError(({ message }) => unavailable(message))
    )
  return {
    page: (after) => call((peer) => peer.KvScan({ scan, after })),
    part: (blob, index) => call((peer) => peer.KvGetPart({ blob, index }))
  }
}

const requireMajority = Effect.fnUntraced(function*(store: StoreView.StoreView) {
  const { holders } = yield* Effect.mapError(store.review(), ({ message }) => unavailable(message))
  const missing = holders.filter(({ state }) => state === "missing").map(({ node }) => node)
  if (missing.length === 0 || 2 * missing.length < holders.length) return
  return yield* Effect.fail(
    unavailable(`a move needs most of its holders; start ${missing.join(" or ")}, or run \`shoal forget NAME\``)
  )
})

export const make = (store: StoreView.StoreView, own: Handlers): Engine => {
  const send = makeSend(store, own)
  const read = <A>(request: StoreView.Request<A>) =>
    Effect.suspend(() => send({ kind: "read", since: store.now() }, () => request))
  return {
    send,
    usage: (pass) => read((peer) => peer.KvUsage({ hops: 1, pass })),
    snapshot: (pass, namespace) =>
      Effect.acquireRelease(
        read((peer) => peer.KvOpenScan({ hops: 1, pass, namespace })),
        // A scan that stays open expires.
        ({ node, scan }) =>
          Effect.ignore(store.call(node, (peer) => peer.KvCloseScan({ scan }), { timeoutMs: slowMs })),
        { interruptible: true }
      ).pipe(Effect.map((opened) => toSnapshot(store, opened))),
    requireMajority: requireMajority(store)
  }
}
