/** Hands over the records and bundles that would be under-replicated without this node.
 *
 * A leaving node says so in every census, and its copies stop counting. Nodes that leave together therefore never rely on each
 * other, a node that leaves later hands over in turn, and when all nodes leave there is no recipient to wait for. Invariants: R4. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import { monotonicTime } from "../membership/Alarm.ts"
import { copies } from "./AntiEntropy.ts"
import type { Bundles } from "./Bundles.ts"
import type { Unreachable } from "./CatalogPeers.ts"
import type { NoCopy } from "./CatalogRpc.ts"
import * as CatalogState from "./CatalogState.ts"
import * as Census from "./Census.ts"
import * as LegacyCopy from "./LegacyCopy.ts"

/** The longest handover, however well it progresses. */
export const maxHandoverMs = 10 * 60_000
/** How long a node with the last copy of a bundle keeps trying without progress. */
const stallTimeoutMs = 15_000
const retryDelay = "250 millis"
/** Time allowed for one bundle with its assets. The recipient keeps the assets it has if this runs out. */
const transferTimeout = "30 seconds"
const recordsTimeout = "5 seconds"
const progressEvery = "5 seconds"

interface Parts extends Census.Parts {
  readonly bundles: Bundles
}

/** The state of one handover. */
interface Progress {
  /** Bundles that each recipient acknowledged. */
  readonly sent: Map<string, Set<string>>
  /** Recipients that failed, and why. */
  readonly failures: Map<string, NoCopy | Unreachable>
  transfers: number
}

const isDiskFailure = (error: NoCopy | Unreachable | undefined): boolean =>
  error?._tag === "NoCopy" && error.disk === true

const isRecipient = ({ state }: Census.Peer): boolean => state === "staying" || state === "legacy"

/** Has one node fetch this node's records, then these bundles. */
const send = Effect.fnUntraced(function*(
  parts: Parts,
  progress: Progress,
  { hasSameRecords, id, state }: Census.Peer,
  digests: ReadonlyArray<string>
) {
  const { bundles, peers } = parts
  const { self: holder } = yield* peers.view
  if (state === "staying" && !hasSameRecords && !progress.sent.has(id)) {
    yield* peers.call({ id, within: recordsTimeout }, (client) => client.CatalogAdopt({ holder }))
  }
  const sent = progress.sent.get(id) ?? new Set()
  progress.sent.set(id, sent)
  const target = { id, within: transferTimeout } as const
  const transfer = state === "legacy"
    ? LegacyCopy.make(parts, target)
    : (digest: string) => peers.call(target, (client) => client.CatalogAdopt({ holder, digest }))
  yield* Effect.forEach(digests, (digest) =>
    transfer(digest).pipe(
      Effect.map(() => {
        sent.add(digest)
        progress.transfers++
      }),
      // A copy that turns out to be damaged here is not the recipient's fault.
      Effect.catch((error) => bundles.holds(digest) ? Effect.fail(error) : Effect.void)
    ), { concurrency: 2, discard: true })
})

/** Takes a census and assigns each missing copy to the highest-ranked node that can take it. */
const plan = Effect.fnUntraced(function*(parts: Parts, { failures, sent }: Progress, wanted: ReadonlyArray<string>) {
  const retained = CatalogState.bundles(parts.ledger.state)
  const digests = wanted.filter((digest) => retained.has(digest) && parts.bundles.holds(digest))
  const census = yield* Census.take(parts, digests, { audit: true })
  const recipients = census.filter(isRecipient)
  const willing = recipients.filter(({ id }) => !failures.has(id))
  const work = new Map<Census.Peer, Array<string>>(
    willing.slice(0, copies).filter(({ hasSameRecords, id }) => !hasSameRecords && !sent.has(id))
      .map((peer) => [peer, []])
  )
  let lastCopies = 0
  for (const digest of digests) {
    const has = ({ holds, id }: Census.Peer) => holds(digest) || sent.get(id)?.has(digest) === true
    const count = Arr.countBy(recipients, has)
    if (count === 0) lastCopies++
    for (const peer of Arr.take(willing.filter((peer) => !has(peer)), copies - count)) {
      if (!work.has(peer)) work.set(peer, [])
      work.get(peer)?.push(digest)
    }
  }
  return { work, lastCopies, remaining: census.filter(({ state }) => state !== "leaving") }
})

const incomplete = (cause: string): Effect.Effect<void> =>
  Effect.logError("leaving before all code was handed over; keep this node's data directory").pipe(
    Effect.annotateLogs({ cause })
  )

const transferAll = Effect.fnUntraced(function*(parts: Parts, progress: Progress, { digests, maxStallMs }: {
  readonly digests: ReadonlyArray<string>
  readonly maxStallMs: number
}) {
  const { failures } = progress
  let progressAt = yield* monotonicTime
  while (true) {
    const { lastCopies, remaining, work } = yield* plan(parts, progress, digests)
    const before = progress.transfers
    yield* Effect.forEach(
      work,
      ([peer, batch]) =>
        Effect.map(Effect.result(send(parts, progress, peer, batch)), (result) => {
          if (Result.isFailure(result)) failures.set(peer.id, result.failure)
        }),
      { concurrency: copies, discard: true }
    )
    const now = yield* monotonicTime
    if (progress.transfers > before) progressAt = now
    if (work.size > 0) continue
    // The nodes that stay can repair anything of which they have one copy.
    if (lastCopies === 0 || remaining.length === 0) return
    const retryable = remaining.filter(({ id }) => !isDiskFailure(failures.get(id)))
    if (retryable.length === 0 || now - progressAt >= maxStallMs) {
      const causes = remaining.slice(0, copies).map(({ id }) => `${id}: ${failures.get(id)?.detail ?? "no response"}`)
      return yield* Effect.annotateLogs(incomplete(causes.join("; ")), { lastCopies })
    }
    for (const { id } of retryable) failures.delete(id)
    yield* Effect.sleep(retryDelay)
  }
})

export interface Departure {
  readonly isLeaving: () => boolean
  /** Marks this node as leaving and hands over its data. A later call hands over only what has arrived since. */
  readonly handOver: Effect.Effect<void>
}

export const make = (parts: Parts): Departure => {
  const { bundles, ledger } = parts
  let handled: ReadonlySet<string> | undefined
  const handOver = Effect.gen(function*() {
    const earlier = handled
    const held = [...CatalogState.bundles(ledger.state).keys()].filter(bundles.holds)
    handled = new Set(held)
    const digests = Census.liveFirst(ledger, held.filter((digest) => earlier?.has(digest) !== true))
    if (digests.length === 0) return
    const progress: Progress = { sent: new Map(), failures: new Map(), transfers: 0 }
    const log = (message: string) =>
      Effect.suspend(() => Effect.annotateLogs(Effect.logInfo(message), { copies: progress.transfers }))
    // After the node has left, its member list goes stale: silent nodes may be gone, and are not waited for.
    yield* transferAll(parts, progress, { digests, maxStallMs: earlier === undefined ? stallTimeoutMs : 0 }).pipe(
      Effect.raceFirst(Effect.forever(Effect.delay(log("handing over code to other nodes"), progressEvery))),
      Effect.timeoutOrElse({ duration: maxHandoverMs, orElse: () => incomplete("the handover timed out") })
    )
    if (progress.transfers > 0) yield* log("handed over code to other nodes")
  })
  return {
    isLeaving: () => handled !== undefined,
    // Its own fiber, because the caller is usually a finalizer of an interrupted one.
    handOver: Effect.flatMap(Effect.forkChild(Effect.interruptible(handOver)), Fiber.join)
  }
}
