/** Decides which of the nodes that responded take part in a plan. Leaving one out is always safe, because the `Planner`
 * then treats it like a node that cannot be reached. PURE. */
import * as Layout from "./Layout.ts"
import * as Planner from "./Planner.ts"
import type { Peer, Survey } from "./Quorum.ts"

export interface Decision {
  readonly plan: Planner.Plan
  /** Has only the peers that the plan rests on. */
  readonly survey: Survey
}

/** `all` includes the nodes that are stalled or resting. */
export const decide = (all: Survey, nonce: string): Decision => {
  const planWith = (peers: ReadonlyArray<Peer>): Decision => {
    const survey = { ...all, peers }
    return { survey, plan: Planner.plan(survey, nonce) }
  }
  const isActive = ({ copy }: Peer): boolean => Layout.includes(all.latest?.active ?? [], copy)
  const responsive = all.peers.filter(({ condition }) => condition !== "stalled")

  // Every participant syncs the new term, so a disk that has timed out stays out altogether. There is no point in that
  // if the holders' disks are no better, or if the store cannot go on without it.
  const hasHealthyHolder = responsive.some((peer) => isActive(peer) && peer.condition !== "resting")
  if (hasHealthyHolder && !all.recovers) {
    const decision = planWith(responsive.filter((peer) => isActive(peer) || peer.condition !== "resting"))
    if (decision.plan._tag !== "Wait") return decision
  }

  const decision = planWith(responsive)
  if (decision.plan._tag !== "Wait") return decision

  // A stalled holder reports its last known state. That can show that the term is merely slow, but is too old to justify
  // a change or the deletion of a copy.
  const { plan, survey } = planWith(all.peers)
  return plan._tag === "Keep" ? { survey, plan: { ...plan, surplus: [] } } : decision
}
