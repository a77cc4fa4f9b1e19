/** Assigns keys to servers by consistent hashing. When a server joins or fails, only the keys that move to or from that
 * server are reassigned. */
import * as HashRing from "effect/HashRing"
import * as PrimaryKey from "effect/PrimaryKey"
import * as TextHash from "../swim/TextHash.ts"
import type { Server } from "./PeerNetwork.ts"

/** Hashes a string before it goes on the ring. `HashRing` places similar strings close together, so servers named
 * "a", "b" and "c" would otherwise get very uneven shares of the keys. */
const scatter = (text: string): string => TextHash.hash(text).toString(36) + TextHash.hash(text, 1).toString(36)

const ringOf = (ids: ReadonlyArray<string>) =>
  HashRing.addMany(
    HashRing.make<PrimaryKey.PrimaryKey & { readonly id: string }>(),
    ids.toSorted().map((id) => ({ id, [PrimaryKey.symbol]: () => scatter(id) }))
  )

/** Returns a function that finds the server for a key. The ring is rebuilt only when the server names change. */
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
