/** Checks the invariants that `ElectionState` states beside its fields (R6). */
import * as ElectionState from "../../../../src/library/cluster/election/ElectionState.ts"
import * as Reign from "../../../../src/library/cluster/election/Reign.ts"

/** Call after a step. Returns the invariants that are broken. */
export const violations = (election: ElectionState.ElectionState): ReadonlyArray<string> => {
  const { candidacy, epochs, pending, recall, reign, witnessing: { watch } } = election
  const { claim } = candidacy
  const knownEpochs = [reign?.epoch ?? 0, claim?.reign.epoch ?? 0, epochs.vote?.epoch ?? 0]

  const holds = {
    "a pending reign is higher than the accepted one": pending === undefined || Reign.isLower(reign, pending.reign),
    "the highest epoch covers the reign, the claim and the vote": epochs.highest >= Math.max(...knownEpochs),
    "only the master is watched": watch === undefined || Reign.isHeldBy(reign, watch.target),
    "the master watches no node": watch === undefined || !ElectionState.isMaster(election),
    "the master is not deposed": recall.deposed === undefined || recall.deposed !== reign?.bootId,
    "a claim is higher than the accepted reign": claim === undefined || Reign.isLower(reign, claim.reign),
    "no turn is planned during a claim": claim === undefined || candidacy.claimAt === undefined,
    "only nodes that were asked have answered": claim?.answers.keys().every((id) => claim.asked.has(id)) ?? true,
    "an epoch is on disk before it is claimed": claim?.phase !== "asking" || claim.reign.epoch <= epochs.reserved
  }
  return Object.entries(holds).filter(([, isTrue]) => !isTrue).map(([invariant]) => invariant)
}
