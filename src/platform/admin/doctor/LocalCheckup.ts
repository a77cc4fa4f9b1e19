/** Examines this node and its links for a `shoal doctor` that runs on another node. */
import * as Effect from "effect/Effect"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import { Membership } from "../../../library/membership/Membership.ts"
import { isActive } from "../../../library/swim/Member.ts"
import * as Findings from "./Findings.ts"
import * as LinkProbe from "./LinkProbe.ts"
import { Settings } from "./ProbeRpc.ts"

export const make = Effect.fnUntraced(function*(probes: LinkProbe.Probes) {
  const cluster = yield* ClusterManager
  const measure = yield* LinkProbe.make(yield* Membership, probes)
  const settings = yield* Settings
  return Effect.fnUntraced(function*(targets: ReadonlyArray<string>) {
    const { members, self } = yield* cluster.view
    const others = members.filter(({ id, status }) => id !== self && targets.includes(id) && isActive(status))
    return { problems: Findings.problemsOf(yield* measure(others)), settings }
  })
})
