/** Finds the RPC address of a cluster member. */
import * as Result from "effect/Result"
import * as Discovery from "../membership/Discovery.ts"
import type { Peer } from "../peers/Peers.ts"
import type { MemberView } from "./state/ClusterView.ts"

/** Returns the peer to connect to, or undefined if the member advertises no valid RPC address. */
export const peerOf = ({ bootId, id, meta }: Pick<MemberView, "bootId" | "id" | "meta">): Peer | undefined => {
  const rpc = Discovery.parseAddress(meta?.rpc ?? "")
  return Result.isSuccess(rpc) ? { id, bootId, rpc: rpc.success } : undefined
}
