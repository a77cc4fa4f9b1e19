/** Finds the RPC address of a cluster member. */
import * as Result from "effect/Result"
import * as Discovery from "../membership/Discovery.ts"
import type { Peer } from "../peers/Peers.ts"
import type { MemberView } from "./state/ClusterView.ts"

/** A member's metadata is immutable, so its address is parsed once. */
const addresses = new WeakMap<object, Peer["rpc"] | undefined>()

/** Returns the peer to connect to, or undefined if the member advertises no valid RPC address. */
export const peerOf = ({ bootId, id, meta }: Pick<MemberView, "bootId" | "id" | "meta">): Peer | undefined => {
  if (meta === undefined) return undefined
  if (!addresses.has(meta)) addresses.set(meta, Result.getOrUndefined(Discovery.parseAddress(meta.rpc ?? "")))

  const rpc = addresses.get(meta)
  return rpc && { id, bootId, rpc }
}
