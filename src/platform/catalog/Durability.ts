/** Decides how many copies a write needs, and tells the caller when it got fewer than usual.
 *
 * A node that has exited, or whose disk refuses writes, counts as absent, so it does no more harm than one that gossip
 * has declared dead. Invariants: R4 (an acknowledged write survives a crash of all nodes). */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { hasExited } from "../../library/cluster/Unreachable.ts"
import type { CatalogPeers } from "./CatalogPeers.ts"
import type { Shortfall } from "./CatalogRpc.ts"

/** The number of nodes that must store a change on disk before it is acknowledged. In a smaller cluster, every node
 * must store it. */
export const copies = 3

/** The copies that a write needs, given the number of other nodes and how many of them turned out to be absent. */
export const needed = (others: number, absent: number): number => Math.min(others + 1 - absent, copies)

/** Whether a peer could not store something because of its own disk. */
export const isDiskFailure = (error: { readonly _tag: string; readonly disk?: boolean } | undefined): boolean =>
  error?._tag === "NoCopy" && error.disk === true

export const isAbsent = (error: { readonly _tag: string }): boolean => isDiskFailure(error) || hasExited(error)

/** Called after each of the current request's writes that has fewer copies than usual. */
export const OnShortfall = Context.Reference<((shortfall: Shortfall) => void) | undefined>(
  "shoal/catalog/OnShortfall",
  { defaultValue: () => undefined }
)

/** Wraps `masterCall` to notify `OnShortfall`. The responses to writes have fixed formats, so this asks the master in a
 * separate request. */
export const observe = (
  { peers, writer }: {
    readonly peers: CatalogPeers["Service"]
    readonly writer: { readonly shortfall: () => Shortfall | null }
  },
  cluster: ClusterManager["Service"]
): ClusterManager["Service"] => {
  const notify = Effect.fnUntraced(function*(id: string) {
    const onShortfall = yield* OnShortfall
    if (onShortfall === undefined) return
    const shortfall = id === (yield* peers.view).self
      ? writer.shortfall()
      : yield* Effect.orElseSucceed(peers.call({ id, within: "1 second" }, (_) => _.CatalogShortfall()), () => null)
    if (shortfall !== null) onShortfall(shortfall)
  })
  return {
    ...cluster,
    masterCall: (call, options) =>
      cluster.masterCall((master) => Effect.map(call(master), (value) => ({ master, value })), options).pipe(
        Effect.flatMap(({ master, value }) => Effect.as(notify(master.id), value))
      )
  }
}
