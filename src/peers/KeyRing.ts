/** Assigns keys to servers by consistent hashing, so that a join or a failure moves only that server's keys. */
import * as HashRing from "effect/HashRing"
import * as PrimaryKey from "effect/PrimaryKey"
import * as TextHash from "../swim/TextHash.ts"
import type { Server } from "./PeerNetwork.ts"

/** `HashRing` places similar strings close together, which starves servers named "a", "b" and "c". */
const scatter = (text: string): string => TextHash.hash(text).toString(36) + TextHash.hash(text, 1).toString(36)

const ringOf = (ids: ReadonlyArray<string>) =>
  HashRing.addMany(
    HashRing.make<PrimaryKey.PrimaryKey & { readonly id: string }>(),
    ids.toSorted().map((id) => ({ id, [PrimaryKey.symbol]: () => scatter(id) }))
  )

/** Returns a lookup that rebuilds its ring only when the server names change. */
export const make = (): (servers: ReadonlyArray<Server>, key: string) => Server | undefined => {
  let ids: ReadonlyArray<string> = []
  let ring = ringOf(ids)
  return (servers, key) => {
    if (servers.length !== ids.length || servers.some(({ peer }, i) => peer.id !== ids[i])) {
      ids = servers.map(({ peer }) => peer.id)
      ring = ringOf(ids)
    }
    const owner = HashRing.get(ring, scatter(key))
    return servers.find(({ peer }) => peer.id === owner?.id)
  }
}
