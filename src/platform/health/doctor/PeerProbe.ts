/** Asks another node about itself and its links. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Problem } from "../../../library/actor/Problems.ts"
import type { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as PeerClient from "../../../library/cluster/PeerClient.ts"
import type { MemberView } from "../../../library/cluster/state/ClusterView.ts"
import type * as Peers from "../../../library/peers/Peers.ts"
import type * as Facts from "./Facts.ts"
import { notExposed, ProbeRpc } from "./ProbeRpc.ts"

const timeout = "3 seconds"
/** Longer than the node's own probes can take. */
const checkupTimeout = "15 seconds"

/** A member without an address, such as an agent, has nothing to report. */
const hasFailed = (result: Result.Result<unknown, PeerClient.Unreachable>): boolean =>
  Result.isFailure(result) && result.failure.reason !== "NoAddress"

const unreadable: Problem = {
  check: "streams",
  subject: "checkup",
  message: "the node did not report its health",
  remedy: "Run `shoal doctor` on that node."
}

/** `targets` are the nodes to which the member should test its links. */
type Probe = (member: MemberView, targets: ReadonlyArray<string>) => Effect.Effect<Facts.Report>

export const make: Effect.Effect<Probe, never, ClusterManager | Peers.Peers> = Effect.map(
  PeerClient.make(ProbeRpc),
  ({ call }) =>
    Effect.fnUntraced(function*(member, targets) {
      const target = { member, within: timeout } as const
      const [problems, exposure] = yield* Effect.all([
        call(target, (client) => client.ProbeProblems()),
        call(target, (client) => client.ProbeExposure())
      ], { concurrency: 2, mode: "result" })
      const checkup = hasFailed(problems) ? undefined : yield* Effect.result(
        call({ member, within: checkupTimeout }, (client) => client.ProbeCheckup({ targets }))
      )
      const own = checkup && Result.getOrUndefined(checkup)
      return {
        id: member.id,
        problems: [
          ...Result.getOrElse(problems, () => []),
          ...own?.problems ?? (checkup === undefined || hasFailed(checkup) ? [unreadable] : [])
        ],
        exposure: Result.getOrElse(exposure, () => hasFailed(exposure) ? undefined : notExposed),
        settings: own?.settings,
        nodeVersion: own?.nodeVersion
      }
    })
)
