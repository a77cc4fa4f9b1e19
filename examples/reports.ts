// reports.ts: one process sends the reports, and another takes over if it stops
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Layer, Schedule } from "effect"
import { Leader, NodeMember } from "shoal"

const name = process.env["SHOAL_NAME"]

const reports = Leader.run(
  "reports",
  ({ fence }) =>
    Console.log(`${name} sends a report with fence ${fence}`).pipe(Effect.repeat(Schedule.spaced("1 hour")))
)

const leader = Leader.layer().pipe(Layer.provide(NodeMember.layerFromEnv))

reports.pipe(Effect.provide(leader), NodeRuntime.runMain)
