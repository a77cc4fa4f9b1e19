/** Works out a node's `Trust.Standing`, and reports it to the gateway and to `shoal doctor`.
 *
 * A refused handshake is not authenticated: any program that listens on a peer's address can cause one. It therefore
 * counts only on a node that is still looking for its first peer, and only while the refusals continue. Any other node
 * must be shown the proof that its key was removed (see `RemovedKeys`). Incoming traffic never counts. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as Background from "../library/actor/Background.ts"
import * as Problems from "../library/actor/Problems.ts"
import { ClusterManager } from "../library/cluster/ClusterManager.ts"
import * as Trust from "../library/cluster/Trust.ts"
import type * as MemberSecurity from "../library/member/MemberSecurity.ts"
import { Keyring } from "../library/membership/Keyring.ts"
import { Membership } from "../library/membership/Membership.ts"
import { formatAddress } from "../library/membership/Transport.ts"
import type { Member } from "../library/swim/Member.ts"
import { CatalogNode } from "../platform/catalog/CatalogNode.ts"
import * as CatalogPeers from "../platform/catalog/CatalogPeers.ts"
import * as RemovedKeys from "../platform/secrets/RemovedKeys.ts"
import * as SavedMembers from "./storage/SavedMembers.ts"

export const Handshakes = Context.Reference<MemberSecurity.Handshakes | undefined>("shoal/node/Handshakes", {
  defaultValue: () => undefined
})

const startingMs = 10_000
const waitingMs = 5 * 60_000
/** Several times the longest interval between attempts to reach a seed. */
const refusalLifetime = "3 minutes"

const problems = {
  waiting: {
    check: "members",
    message: "has not reached any of its former peers since it started, so missed schedules and old jobs are on hold",
    remedy:
      "Start the other nodes or repair the network. Five minutes after the start, you can `shoal forget` those that are gone for good."
  },
  isolated: {
    check: "members",
    message: "has not reached any of its former peers since it started, and is using data that may be out of date",
    remedy: "Start the other nodes or repair the network. If they are gone for good, run `shoal forget NAME` for each.",
    isWarning: true
  }
}

const rejection = ({ address, key }: MemberSecurity.Refusal): Problems.Problem => ({
  check: "key",
  message: `the peer at ${formatAddress(address)} rejects this node's cluster key ${key}`,
  remedy: "Restart the node with the cluster's current key. Until then, it is not ready and runs no jobs or schedules."
})

interface State {
  /** The standing, apart from any rejection. */
  phase: Exclude<Trust.Standing, "rejected">
  /** The keys that were refused, without and with proof of their removal. */
  readonly refused: Map<string, MemberSecurity.Refusal>
  readonly removed: Map<string, MemberSecurity.Refusal>
}

const watchRefusals = Effect.fnUntraced(function*(
  { handshakes, keyring }: { readonly handshakes: MemberSecurity.Handshakes; readonly keyring: Keyring["Service"] },
  state: State,
  publish: Effect.Effect<void>
) {
  const { refused, removed } = state
  const take = Queue.take(handshakes.refusals)
  while (true) {
    const next = yield* refused.size === 0 ? Effect.asSome(take) : Effect.timeoutOption(take, refusalLifetime)
    const refusal = Option.getOrUndefined(next)
    const proof = refusal && RemovedKeys.deriveProof(keyring, refusal.key)
    if (refusal === undefined) refused.clear()
    else if (proof !== undefined) {
      if (state.phase === "starting" || state.phase === "waiting") refused.set(refusal.key, refusal)
      if (!removed.has(refusal.key) && (yield* handshakes.confirm(refusal, proof))) removed.set(refusal.key, refusal)
      // Nodes that missed the same rotation accept each other's old key, so they would not try the new one.
      const successor = keyring.ring.keys().findLast(({ id }) => !removed.has(id))
      if (successor !== undefined && removed.has(keyring.ring.primary().id)) {
        yield* Effect.ignore(keyring.use(successor.id), { log: "Warn" })
      }
    }
    yield* publish
  }
})

const trackUnheard = Effect.fnUntraced(function*(nodes: ReadonlyArray<string>) {
  const { views } = yield* ClusterManager
  const unheard = new Set(nodes)
  yield* Background.fork(
    "former peers",
    Stream.runForEach(views, ({ members }) =>
      Effect.sync(() => {
        if (unheard.size > 0) { for (const { id } of members) unheard.delete(id) }
      }))
  )
  return unheard
})

/** Lets an operator forget these nodes. Doing so earlier could revive nodes that the cluster has already forgotten. */
const listAsFailed = (nodes: ReadonlyArray<Member>): Effect.Effect<void, never, Membership> =>
  Membership.use(({ merge }) => merge(nodes.map((node) => ({ ...node, status: "dead" })), { gossip: false })).pipe(
    Effect.ignore({ log: "Warn" })
  )

/** Ends the wait for the former peers that the rest of the cluster has not mentioned. A node that has run for long enough
 * would have listed them as failed, unless they had been forgotten. */
const settleUnheard = Effect.fnUntraced(function*(former: ReadonlyArray<Member>, unheard: Set<string>) {
  const { members, self } = yield* (yield* ClusterManager).view
  const startedAt = members.find(({ id }) => id === self)?.startedAt ?? -Infinity
  const hasElder = members.some((peer) => peer.role !== undefined && peer.startedAt < startedAt - waitingMs)
  if (hasElder) unheard.clear()
  else yield* listAsFailed(former.filter(({ id }) => unheard.has(id)))
})

const trackJoining = Effect.gen(function*() {
  let isJoining = true
  const { ready } = yield* Membership
  yield* Background.fork("first join", Effect.map(ready, () => void (isJoining = false)))
  return (): boolean => isJoining
})

const make = Effect.gen(function*() {
  const { recordStore, sync } = yield* CatalogNode
  const keyring = Option.getOrUndefined(yield* Effect.serviceOption(Keyring))
  const handshakes = yield* Handshakes
  const saved = yield* SavedMembers.load
  const hadPeers = !sync.isCompared() && saved?.hasPeers === true
  const unheard = yield* trackUnheard(saved?.nodes.map(({ id }) => id) ?? [])
  const isJoining = yield* trackJoining
  const state: State = { phase: sync.isCompared() ? "current" : "starting", refused: new Map(), removed: new Map() }
  const standing = yield* SubscriptionRef.make<Trust.Standing>(state.phase)
  const publish = Effect.gen(function*() {
    const refusals = keyring?.ring.keys().map(({ id }) => state.removed.get(id) ?? state.refused.get(id)) ?? []
    const refusal = refusals.includes(undefined) ? undefined : refusals[0]
    const next = refusal === undefined ? state.phase : "rejected"
    if (next === (yield* SubscriptionRef.get(standing))) return
    const problem = refusal
      ? rejection(refusal)
      : next === "waiting" || next === "isolated"
      ? problems[next]
      : undefined
    recordStore.feed.reject(refusal && `${problem?.message}; restart the node with the cluster's current key`)
    yield* SubscriptionRef.set(standing, next)
    yield* Problems.resolve("trust")
    if (problem !== undefined) yield* Problems.report("trust", problem)
  })
  const enter = (phase: State["phase"]) => Effect.andThen(Effect.sync(() => state.phase = phase), publish)
  const settle = settleUnheard(saved?.nodes ?? [], unheard)
  if (unheard.size > 0) yield* Background.once("absent peers", Effect.delay(settle, waitingMs))
  const wait = Effect.gen(function*() {
    yield* Effect.delay(enter(hadPeers ? "waiting" : "current"), startingMs)
    if (hadPeers) {
      yield* Effect.delay(settle, waitingMs - startingMs)
      yield* enter("isolated")
    }
    return yield* Effect.never
  })
  yield* Background.fork(
    "first contact",
    Effect.gen(function*() {
      yield* Effect.raceFirst(sync.compared, wait)
      state.refused.clear()
      yield* enter("current")
    })
  )
  if (keyring !== undefined && handshakes !== undefined) {
    handshakes.serve((key) => RemovedKeys.findProof(recordStore, key))
    yield* Background.fork("key refusals", watchRefusals({ handshakes, keyring }, state, publish))
  }
  return { standing: SubscriptionRef.get(standing), changes: SubscriptionRef.changes(standing), unheard, isJoining }
})

/** Beyond this, one peer more or less decides no majority. */
const countedPeers = 15

/** Saves the member list as soon as the number of peers changes, so that the node knows after a crash whether it was
 * alone, and whether the peers that it finds again are a majority. */
const saveMembers = Effect.gen(function*() {
  const member = yield* Membership
  const { views } = yield* ClusterManager
  const { changes } = yield* Trust.Trust
  const peers = Stream.changes(Stream.map(views, (view) => Math.min(countedPeers, CatalogPeers.others(view).length)))
  const triggers = Stream.merge(Stream.drop(peers, 1), Stream.drop(changes, 1))
  yield* Background.fork("peer tracking", Stream.runForEach(triggers, () => SavedMembers.save(member)))
})

export const layer = Layer.provideMerge(Layer.effectDiscard(saveMembers), Layer.effect(Trust.Trust, make))
