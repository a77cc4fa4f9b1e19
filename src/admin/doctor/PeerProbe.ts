/** Checks that full-size packets reach another node, and reads that node's free disk space and ongoing
 * failures. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { ClusterManager } from "../../cluster/ClusterManager.ts"
import * as PeerClient from "../../cluster/PeerClient.ts"
import type { Problem } from "../../cluster/Problems.ts"
import type { MemberView } from "../../cluster/state/ClusterView.ts"
import type * as Peers from "../../peers/Peers.ts"
import type * as Facts from "./Facts.ts"
import { echoBytes, notExposed, ProbeRpc } from "./ProbeRpc.ts"

const timeout = "3 seconds"

type Measured = Pick<Facts.Peer, "dropsFullPackets" | "freeDisk" | "problems" | "exposure">

/** An older node rejects a newer RPC as unknown, which still shows that the whole request arrived. */
const hasFailed = (result: Result.Result<unknown, PeerClient.Unreachable>): boolean =>
  Result.isFailure(result) && result.failure.reason !== "Unsupported" && result.failure.reason !== "NoAddress"

const unreadable: Problem = {
  check: "streams",
  message: "the node did not report its health",
  remedy: "Run `shoal doctor` on that node."
}

type Probe = (member: MemberView) => Effect.Effect<Measured>

export const make: Effect.Effect<Probe, never, ClusterManager | Peers.Peers> = Effect.map(
  PeerClient.make(ProbeRpc),
  ({ call }) =>
    Effect.fnUntraced(function*(member) {
      const target = { member, within: timeout } as const
      const padding = "x".repeat(echoBytes)
      const [disk, problems, exposure, echo] = yield* Effect.all([
        call(target, (client) => client.ProbeDisk()),
        call(target, (client) => client.ProbeProblems()),
        call(target, (client) => client.ProbeExposure()),
        // Use a separate connection. If the echo's packets were dropped, they would stall heartbeats on a shared one.
        call({ ...target, lane: "probe" }, (client) => client.ProbeEcho({ padding }))
      ], { concurrency: 4, mode: "result" })
      return {
        freeDisk: Result.getOrUndefined(disk) ?? undefined,
        problems: Result.getOrElse(problems, () => hasFailed(problems) ? [unreadable] : []),
        exposure: Result.getOrElse(exposure, () => hasFailed(exposure) ? undefined : notExposed),
        dropsFullPackets: hasFailed(echo)
      }
    })
)
