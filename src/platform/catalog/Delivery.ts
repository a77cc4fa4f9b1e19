/** Sends changed records to every node, through the replicas. A node that misses them catches up in a later sync
 * round. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import type { Reign } from "../../library/cluster/election/Reign.ts"
import * as Relay from "../../library/cluster/Relay.ts"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import * as Member from "../../library/swim/Member.ts"
import * as CatalogPeers from "./CatalogPeers.ts"
import { maxPushed } from "./CatalogRpc.ts"
import * as CatalogState from "./CatalogState.ts"
import type { RecordStore } from "./RecordStore.ts"

const pushTimeout = "1 second"
const relayedPushTimeout = "2 seconds"
/** If relays miss more nodes than this, the cluster is probably overloaded, and pushing again would add to the load. */
const maxPushRetries = 16
/** How long a node has to confirm a change. */
const followTimeout = "2 seconds"
/** How long to wait for a relay before asking its worker nodes to confirm directly. */
const relayedFollowTimeout = "500 millis"
const pollInterval = "50 millis"

interface Parts {
  readonly peers: CatalogPeers.CatalogPeers["Service"]
  readonly recordStore: RecordStore
}

type Records = ReadonlyArray<CatalogState.CatalogRecord>

export const pushTo = ({ peers }: Parts, view: ClusterView, reign: Reign, records: Records) => (id: string) => {
  const known = records.filter(({ kind }) => kind === undefined || CatalogPeers.hasValues(view, id))
  return known.length === 0
    ? Effect.succeed(true)
    : Effect.isSuccess(peers.call({ id, within: pushTimeout }, (_) => _.CatalogPush({ reign, records: known })))
}

export const followOn = ({ peers }: Parts, records: Records) => (id: string) =>
  Effect.isSuccess(peers.call({ id, within: followTimeout }, (_) => _.CatalogFollow({ records })))

/** Pushes records to every member. */
export const push = Effect.fnUntraced(function*(parts: Parts & { readonly scope: Scope.Scope }, all: Records) {
  const view = yield* parts.peers.view
  const { lost, reign } = view
  if (reign === undefined) return
  for (const records of Arr.chunksOf(all, maxPushed)) {
    const direct = pushTo(parts, view, reign, records)
    // A master that was reported lost may still be alive, so push the records to it as well.
    if (lost !== undefined && lost !== view.self) yield* Effect.forkIn(direct(lost), parts.scope)
    yield* Relay.send(view, CatalogPeers.others(view), {
      direct,
      through: (id, to) =>
        parts.peers.call({ id, within: relayedPushTimeout }, (_) => _.CatalogRelay({ reign, records, to })),
      maxRetries: maxPushRetries
    })
  }
})

/** Nodes on 0.1.0 do not support `CatalogFollow`, so their catalog is polled instead. */
const pollLegacy = ({ peers, recordStore }: Parts, name: string) => (id: string): Effect.Effect<boolean> => {
  const record = recordStore.get(name)
  if (record === undefined) return Effect.succeed(false)
  const hasIt = peers.call({ id, within: pushTimeout }, (client) => client.CatalogLookup({ name: record.name })).pipe(
    Effect.map(({ record: theirs }) => theirs !== undefined && CatalogState.isCovered(record, theirs)),
    Effect.orElseSucceed(() => false)
  )
  const asking: Effect.Effect<boolean> = Effect.flatMap(
    hasIt,
    (has) => has ? Effect.succeed(true) : Effect.andThen(Effect.sleep(pollInterval), Effect.suspend(() => asking))
  )
  return Effect.map(Effect.timeoutOption(asking, followTimeout), Option.isSome)
}

/** Waits for every gateway to apply the function record and all values with this name. Returns the nodes that did not
 * confirm. */
export const follow = Effect.fnUntraced(function*(parts: Parts, name: string) {
  const { peers, recordStore } = parts
  const ids = [name, ...Array.from(recordStore.state.kinds.keys(), (kind) => `${kind}/${name}`)]
  const records = ids.flatMap((id) => recordStore.get(id) ?? [])
  if (records.length === 0) return []
  const view = yield* peers.view
  const othersWith = (files: boolean) =>
    view.members
      .filter(({ id, meta, status }) =>
        Member.isActive(status) && meta !== undefined && id !== view.self && (meta.files === true) === files
      )
      .map(({ id }) => id)
  const here = Effect.timeoutOption(recordStore.feed.awaitApplied(name), followTimeout)
  const silent = yield* Effect.all([
    Relay.each([view.self], () => Effect.map(here, Option.isSome)),
    Relay.each(othersWith(false), pollLegacy(parts, name)),
    Relay.send(view, othersWith(true), {
      direct: followOn(parts, records),
      through: (id, to) => peers.call({ id, within: relayedFollowTimeout }, (_) => _.CatalogRelay({ records, to }))
    })
  ], { concurrency: 3 })
  return silent.flat().sort()
})
