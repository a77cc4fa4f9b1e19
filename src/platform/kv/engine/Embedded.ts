/** The embedded engine as its callers see it: finds the holders, and retries while they change. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Handlers } from "../KvRpc.ts"
import { KvError } from "../KvSchemas.ts"
import type { Layout } from "../Layout.ts"
import * as Site from "../Site.ts"
import { closed, deadlineMs, type Engine, type Refusal, type Snapshot, type Timing, unavailable } from "./Engine.ts"

/** A call that takes this long asks the master whether the holders have changed. */
const slowMs = 1000
const writeTimeoutMs = 7000
/** How long an obstacle must last before calls stop waiting for it, as when nodes start one after the other. */
const obstacleMs = 5000
const maxBackoffMs = 250

/** Fails once an attempt has taken too long, or its term has ended. */
const abandon = (site: Site.Site, layout: Layout, timeoutMs: number): Effect.Effect<never, KvError> =>
  Effect.flatMap(Effect.sleep(slowMs), () =>
    Effect.raceAll([
      Effect.forever(Effect.andThen(Effect.sync(site.nudge), Effect.sleep(slowMs))),
      site.superseded(layout),
      Effect.sleep(Math.max(0, timeoutMs - slowMs))
    ]).pipe(Effect.flatMap(() => new KvError({ reason: "unreachable", message: "a holder is not responding" }))))

/** Another node may reach a holder that this one cannot, or has not heard of. */
const relayOf = ({ self, view }: Site.Site, { absent }: Layout, turn: number): string | undefined => {
  const relays = Site.candidates(view).filter(({ id }) => id !== self && !absent.some(({ node }) => node === id))
  return relays[turn % relays.length]?.id
}

const makeSend = (site: Site.Site, own: Handlers) =>
  Effect.fnUntraced(
    function*<A>({ kind, since }: Timing, request: (term: string) => Site.Request<A>): Effect.fn.Return<A, Refusal> {
      site.isUsed = true
      const began = site.now()
      let cause = "the master has not named its holders"
      let tried: Layout | undefined
      let unreached = 0
      for (let failures = 0;; failures++) {
        const layout = site.known
        const isBlocked = site.obstacle !== undefined && site.now() > site.obstacle.since + obstacleMs &&
          site.now() < site.reviewedAt + obstacleMs
        if (isBlocked && (kind === "write" || failures > 4)) break
        if (layout !== undefined) {
          if (layout !== tried) unreached = 0
          tried = layout
          const relay = unreached % 2 === 1 ? relayOf(site, layout, unreached >> 1) : undefined
          const attempt = relay === undefined ? request(layout.id)(own) : site.call(relay, request(layout.id))
          const timeoutMs = kind === "write" ? writeTimeoutMs : (site.now() - began) / 2
          const leftMs = since + deadlineMs - site.now()
          const result = yield* Effect.result(
            Effect.raceFirst(attempt, abandon(site, layout, Math.min(timeoutMs, leftMs)))
          )
          if (Result.isSuccess(result)) return result.success
          if (result.failure.reason === "closed") return yield* Effect.fail(closed)
          cause = result.failure.message
          if (relay !== undefined || result.failure.reason === "unreachable") unreached++
        }
        if (site.now() >= since + deadlineMs) break
        site.nudge()
        yield* Effect.timeoutOption(site.superseded(layout), Math.min(maxBackoffMs, 5 * 2 ** failures))
      }
      site.nudge()
      return yield* Effect.fail(unavailable(site.obstacle?.message ?? cause))
    }
  )

const toSnapshot = (site: Site.Site, { node, scan }: { readonly node: string; readonly scan: string }): Snapshot => {
  const call = <A>(request: Site.Request<A>) =>
    site.call(node, request, { isBulk: true }).pipe(
      Effect.retry({ times: 2, while: ({ reason }) => reason === "unreachable" }),
      Effect.mapError(({ message }) => unavailable(message))
    )
  return {
    page: (after) => call((_) => _.KvScan({ scan, after })),
    part: (blob, index) => call((_) => _.KvGetPart({ blob, index }))
  }
}

const requireMajority = Effect.fnUntraced(function*(site: Site.Site) {
  const { holders } = yield* Effect.mapError(site.review(), ({ message }) => unavailable(message))
  const missing = holders.filter(({ state }) => state === "missing").map(({ node }) => node)
  if (missing.length === 0 || 2 * missing.length < holders.length) return
  return yield* Effect.fail(
    unavailable(`a move needs most of its holders; start ${missing.join(" or ")}, or run \`shoal forget NAME\``)
  )
})

export const make = (site: Site.Site, own: Handlers): Engine => {
  const send = makeSend(site, own)
  const read = <A>(request: Site.Request<A>) =>
    Effect.suspend(() => send({ kind: "read", since: site.now() }, () => request))
  return {
    send,
    usage: (pass) => read((_) => _.KvUsage({ hops: 1, pass })),
    snapshot: (pass, namespace) =>
      Effect.acquireRelease(
        read((_) => _.KvOpenScan({ hops: 1, pass, namespace })),
        // A scan that stays open expires.
        ({ node, scan }) => Effect.ignore(site.call(node, (_) => _.KvCloseScan({ scan }), { timeoutMs: slowMs })),
        { interruptible: true }
      ).pipe(Effect.map((opened) => toSnapshot(site, opened))),
    requireMajority: requireMajority(site)
  }
}
