/** Words the failures to reach a peer's RPC listener. Its port is random by default, so a firewall that was opened for gossip
 * still blocks it. */
import { formatAddress } from "../membership/Transport.ts"
import type { Address } from "../swim/Member.ts"
import type { PeerUnavailable } from "./Peers.ts"

const remedy = "if that member is running, allow TCP to this port, which is random unless the member sets SHOAL_RPC " +
  "or the `bind` option of Roles.layerWith or PeerRpc.layer"

/** Names the address, the cause and, if a firewall could be the cause, the setting that fixes the port. */
export const explain = (rpc: Address, { detail, reason }: Pick<PeerUnavailable, "detail" | "reason">): string => {
  const connection = `the connection to ${formatAddress(rpc)}`
  switch (reason) {
    case "Refused":
      return `${connection} was refused; ${remedy}`
    case "Timeout":
      return `${connection} timed out; ${remedy}`
    case "Unreachable":
      return `${connection} failed with a network error; ${remedy}`
    case "Incompatible":
    case "Closed":
      return `${connection} failed: ${detail}`
    case "OtherMember":
      return detail
  }
}
