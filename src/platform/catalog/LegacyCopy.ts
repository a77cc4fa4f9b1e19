/** Copies bundles to a node that runs 0.1.0 or 0.2.0. This is needed when a rollback starts the old release on new
 * machines.
 *
 * Those releases have no RPC for accepting a bundle. However, when asked to prepare a change, they store its bundle
 * first and validate the change afterward. They also always reject a change with a negative sequence number. Sending
 * such a change therefore copies the bundle without modifying the catalog. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type { Unreachable } from "../../library/cluster/PeerClient.ts"
import { NoCopy, staleChange } from "./CatalogRpc.ts"
import * as CatalogState from "./CatalogState.ts"
import type * as Census from "./Census.ts"

/** The error details that a peer returns when it has stored the bundle but rejected the change. The first is the exact
 * text that 0.1.0 and 0.2.0 send. */
const stored = new Set(["the change has failed or was taken already", staleChange])

/** Returns a function that copies a bundle and its assets to the target node and waits until they are stored. */
export const make = (
  { recordStore, peers }: Census.Parts,
  target: { readonly id: string; readonly within: Duration.Input }
): (digest: string) => Effect.Effect<void, NoCopy | Unreachable> => {
  const manifests = new Map(
    CatalogState.records(recordStore.state).flatMap(({ versions }) =>
      versions.map(({ manifest }) => [manifest.bundle, manifest] as const)
    )
  )
  const noMaster = () => new NoCopy({ detail: "a master election or handover is in progress" })
  return Effect.fnUntraced(function*(digest) {
    const manifest = manifests.get(digest)
    if (manifest === undefined) return
    const { reign, self: holder } = yield* peers.view
    if (reign === undefined) return yield* noMaster()
    const stamp = { epoch: reign.epoch, master: reign.id, sequence: -1 }
    const change = { ...CatalogState.empty(manifest.name), versions: [{ stamp, manifest }] }
    yield* peers.call(target, (client) => client.CatalogPrepare({ reign, change, holder })).pipe(
      Effect.catchTags({
        NoCopy: (error) => stored.has(error.detail) ? Effect.void : Effect.fail(error),
        LowerReign: noMaster,
        Malformed: noMaster
      })
    )
  })
}
