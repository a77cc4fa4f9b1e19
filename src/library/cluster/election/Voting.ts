/** Decides whether to support another node's claim to the master role. PURE. */
import type { Support } from "../state/ClusterMessage.ts"
import * as Claim from "./Claim.ts"
import type { ElectionState } from "./ElectionState.ts"
import * as State from "./ElectionState.ts"
import * as Epochs from "./Epochs.ts"
import * as Reign from "./Reign.ts"
import * as Role from "./Role.ts"
import * as Timing from "./Timing.ts"
import type * as Topology from "./Topology.ts"
import * as Witness from "./Witness.ts"

export const vote = (self: ElectionState, topology: Topology.Topology, claim: Reign.Reign, now: number): Support => {
  if (!Reign.isValid(claim) || !Reign.isLower(self.reign, claim)) return "refused"
  if (hasVotedOtherwise(self, claim)) return "refused"

  // While the master is reachable, only its own claims count. One node's bad link must not replace it.
  const isRenewal = Reign.isHeldBy(self.reign, claim)
  if (!isRenewal && Witness.hearsMaster(self, topology, now)) return "hearing"

  if (competesWith(self, claim)) return "refused"
  if (!isRenewal && expectsVotes(self, topology, now)) return "refused"

  Epochs.recordVote(self, claim.epoch, claim)
  Claim.standAside(self, now)
  return "supported"
}

/** A node supports at most one claimant per epoch, so that two cannot both win a majority. */
const hasVotedOtherwise = ({ epochs: { vote } }: ElectionState, claim: Reign.Reign): boolean => {
  if (vote === undefined || claim.epoch > vote.epoch) return false
  return claim.epoch < vote.epoch || !State.sameRun(claim, vote.run)
}

/** Whether this node claims the same epoch and keeps its claim. When two witnesses do, the younger one yields. */
const competesWith = ({ candidacy: { claim: own } }: ElectionState, other: Reign.Reign): boolean => {
  if (own?.reign.epoch !== other.epoch) return false

  const yields = own.basis === "witnessed" && Role.compareAge(own.reign, other) > 0
  return !yields
}

/** Whether this node is next in line and has just lost contact with the master. If so, votes for this node are
 * probably on their way. */
const expectsVotes = (self: ElectionState, topology: Topology.Topology, now: number): boolean => {
  const { handover, witnessing: { watch } } = self
  const hasJustLost = watch?.lost === true && now - watch.lostAt < Timing.supportTimeout
  if (!hasJustLost || handover.isFollowing || handover.isRetiring) return false

  const heir = State.successors(self, topology)[0]
  return heir !== undefined && State.sameRun(heir, self.self)
}
