/** Serves `ProbeRpc`. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { monotonicTime } from "../../../library/actor/MonotonicClock.ts"
import * as Problems from "../../../library/actor/Problems.ts"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import { LocalGateway } from "../../placement/LocalGateway.ts"
import type { Outcome } from "../../upgrade/Baseline.ts"
import * as Volumes from "../../volumes/Volumes.ts"
import { Activity } from "../activity/Activity.ts"
import * as CoreChecks from "./CoreChecks.ts"
import { Inbox } from "./Inbox.ts"
import { Probing } from "./LinkProbe.ts"
import { Exposure, ProbeRpc, Settings } from "./ProbeRpc.ts"
import { SelfCheck } from "./SelfCheck.ts"

/** Lists the things on this node that a change could break, with their present errors. */
const outcomes = Effect.gen(function*() {
  const { examine } = yield* SelfCheck
  const gateway = yield* LocalGateway
  const view = yield* (yield* ClusterManager).view
  const { facts: { machine: { sandboxError, writeError } }, outcomes } = yield* examine([])
  const volumes = yield* Effect.forEach(
    [...gateway.index.volumes.keys()].filter((name) => gateway.index.holderOf(view, name) === view.self),
    (name) =>
      Effect.flatMap(Volumes.get, ({ open }) => open(name)).pipe(
        Effect.match({ onSuccess: () => null, onFailure: ({ message }) => message }),
        // A volume that is being moved opens only afterwards.
        Effect.timeoutOption("5 seconds"),
        Effect.map((error) => Option.toArray(Option.map(error, (error): Outcome => ({ subject: name, error }))))
      ),
    { concurrency: 16 }
  )
  const machine = [
    { subject: "disk", error: writeError ?? null },
    { subject: "isolation", error: sandboxError ?? null }
  ]
  return [...machine, ...volumes.flat(), ...outcomes]
})

export const layer = ProbeRpc.toLayer(Effect.gen(function*() {
  const { examine } = yield* SelfCheck
  const inbox = yield* Inbox
  const settings = yield* Settings
  const { outbox } = yield* Activity
  const probes = yield* Probing
  const exposure = yield* Exposure
  const context = yield* Effect.context<Effect.Services<typeof outcomes>>()
  return ProbeRpc.of({
    ProbeEcho: ({ padding }) => Effect.succeed(padding),
    ProbeDisk: () => Effect.map(probes.machine, ({ disk }) => disk?.free ?? null),
    ProbeProblems: () => Problems.list,
    ProbeExposure: () => Effect.succeed(exposure),
    ProbeCheckup: ({ targets }) =>
      Effect.map(
        examine(targets),
        ({ facts, problems }) => ({
          problems: [...CoreChecks.problemsOf(facts), ...problems],
          settings,
          nodeVersion: facts.machine.nodeVersion
        })
      ),
    ProbeVisit: ({ visits }) => probes.visit(visits),
    ProbeOutcomes: () => Effect.provideContext(outcomes, context),
    ProbeReports: Effect.fnUntraced(function*({ calls, reports }) {
      if (calls !== undefined) outbox.add(calls, yield* monotonicTime)
      yield* inbox.add(reports)
      return inbox.failures
    })
  })
}))
