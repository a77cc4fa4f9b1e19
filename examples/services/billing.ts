// One process closes a billing period every ten seconds. After a failover, the next leader catches up.
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Context, DateTime, type Effect, Layer } from "effect"
import { Leader, LeaderCron, NodeMember } from "shoal"

/** Stands in for a database. A failover can repeat a run, so make `period` a unique key there. */
export class Ledger extends Context.Service<Ledger, {
  readonly close: (period: string, fence: number) => Effect.Effect<void>
}>()("Ledger") {}

export const billing = (voters: ReadonlyArray<string>) =>
  LeaderCron.layer(
    { name: "billing", cron: "*/10 * * * * *" },
    ({ fence, scheduledAt }) => Ledger.use(({ close }) => close(DateTime.formatIso(scheduledAt), fence))
  ).pipe(Layer.provide(Leader.layerVoters({ voters })))

if (import.meta.main) {
  const ledger = Layer.succeed(Ledger, { close: (period) => Console.log(`closed ${period}`) })
  billing(process.argv.slice(2)).pipe(
    Layer.provide([ledger, NodeMember.layerFromEnv]),
    Layer.launch,
    NodeRuntime.runMain
  )
}
