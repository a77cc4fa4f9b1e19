/** Pings a peer whose address has refused a connection, to tell an exit from a firewall or a proxy. It makes no claim
 * about the peer. PURE.
 *
 * Invariants: M5 (at most one check per member, which is forgotten after a while). */
import * as Core from "./Core.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Probe from "./Probe.ts"

/** How long an ack shows that a peer's refusals mean nothing, in milliseconds. */
const memory = 30_000

/** Returns -1 if the process has left, or has been replaced or forgotten. */
const rowOf = ({ table }: Core.Core, { bootId, id }: Member.Run): number => {
  const row = Members.find(table, id)
  return row >= 0 && Members.status(table, row) !== "left" && Members.identity(table, row).bootId === bootId ? row : -1
}

/** Has the next step ping the peer. Returns false if it is known to have ended. */
export const request = (core: Core.Core, peer: Member.Run): boolean => {
  if (rowOf(core, peer) < 0) return false

  const known = core.exitChecks.get(peer.bootId) ?? { peer, seq: 0, pingedAt: core.now, ackedAt: -Infinity }
  core.exitChecks.set(peer.bootId, { ...known, isDue: true })
  return true
}

/** Once a peer has answered, a short stall must not look like an exit, so only gossip can give it up. */
export const hasAnswered = (core: Core.Core, peer: Member.Run): boolean => {
  const row = rowOf(core, peer)
  const check = core.exitChecks.get(peer.bootId)
  if (row < 0 || check === undefined) return false
  return check.ackedAt > check.pingedAt - (Members.isActive(core.table, row) ? memory : core.params.probeTimeout)
}

export const sendDue = (core: Core.Core): void => {
  for (const [bootId, check] of core.exitChecks) {
    const row = check.isDue ? rowOf(core, check.peer) : -1
    check.isDue = false
    if (row >= 0) {
      check.seq ||= Core.nextSeq(core)
      check.pingedAt = core.now
      Outgoing.sendOnly(core, Members.identity(core.table, row).address, [Probe.ping(core, check.seq, check.peer.id)])
    } else if (core.now > check.pingedAt + memory) {
      core.exitChecks.delete(bootId)
    }
  }
}

export const onAck = (core: Core.Core, seq: number): void => {
  for (const check of core.exitChecks.values()) if (check.seq === seq) check.ackedAt = core.now
}
