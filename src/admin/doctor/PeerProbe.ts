/** Checks that full-size packets reach another node, and reads that node's free disk space and ongoing
 * failures. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as PeerAddress from "../../cluster/PeerAddress.ts"
import type { Problem } from "../../cluster/Problems.ts"
import type { MemberView } from "../../cluster/state/ClusterView.ts"
import * as Peers from "../../peers/Peers.ts"
import type * as Facts from "./Facts.ts"
import { echoBytes, ProbeRpc } from "./ProbeRpc.ts"

const timeout = "3 seconds"

type Measured = Pick<Facts.Peer, "dropsFullPackets" | "freeDisk" | "problems">

/** An older node rejects a newer RPC as unknown, which still shows that the whole request arrived. */
const hasFailed = (exit: Exit.Exit<unknown, unknown>): boolean =>
  Exit.isFailure(exit) && !Cause.pretty(exit.cause).includes("Unknown request tag")

const unreadable: Problem = {
  check: "streams",
  message: "the node did not report its health",
  remedy: "Run `shoal doctor` on that node."
}

export const make: Effect.Effect<(member: MemberView) => Effect.Effect<Measured>, never, Peers.Peers> = Effect.map(
  Peers.clientsOf(ProbeRpc),
  (clients) =>
    Effect.fnUntraced(function*(member) {
      const peer = PeerAddress.peerOf(member)
      if (peer === undefined) return {}
      const attempt = <A, E, R>(request: Effect.Effect<A, E, R>) =>
        request.pipe(Effect.scoped, Effect.timeout(timeout), Effect.exit)
      const padding = "x".repeat(echoBytes)
      const [disk, problems, echo] = yield* Effect.all([
        attempt(Effect.flatMap(clients(peer), (client) => client.ProbeDisk())),
        attempt(Effect.flatMap(clients(peer), (client) => client.ProbeProblems())),
        // Use a separate connection. If the echo's packets were dropped, they would stall heartbeats on a shared one.
        attempt(Effect.flatMap(clients({ ...peer, lane: "probe" }), (client) => client.ProbeEcho({ padding })))
      ], { concurrency: 3 })
      return {
        freeDisk: Exit.isSuccess(disk) ? disk.value ?? undefined : undefined,
        problems: Exit.isSuccess(problems) ? problems.value : hasFailed(problems) ? [unreadable] : [],
        dropsFullPackets: hasFailed(echo)
      }
    })
)
