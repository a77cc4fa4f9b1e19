/** Pings a peer whose address has refused a connection, to tell an exit from a firewall or a proxy. It makes no claim
 * about the peer. PURE. */
import * as Core from "./Core.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Probe from "./Probe.ts"

/** Returns undefined if the process has left, or has been replaced or forgotten. */
export const addressOf = ({ table }: Core.Core, { bootId, id }: Member.Run): Member.Address | undefined => {
  const row = Members.find(table, id)
  const identity = row < 0 || Members.status(table, row) === "left" ? undefined : Members.identity(table, row)
  return identity?.bootId === bootId ? identity.address : undefined
}

export const sendDue = (core: Core.Core): void => {
  for (const check of core.exitChecks) {
    const address = check.isDue ? addressOf(core, check.peer) : undefined
    check.isDue = false
    if (address === undefined) continue
    check.seq ||= Core.nextSeq(core)
    Outgoing.sendOnly(core, address, [Probe.ping(core, check.seq, check.peer.id)])
  }
}

export const onAck = (core: Core.Core, seq: number): void => {
  for (const check of core.exitChecks) check.acked ||= check.seq === seq
}
