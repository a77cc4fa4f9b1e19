/** Runs the background tasks that serve the gateway's requests and replicate logs. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import type { GatewayLink } from "../contract/LinkApi.ts"
import * as Background from "../library/actor/Background.ts"
import * as LogReplicator from "../platform/telemetry/logs/LogReplicator.ts"
import * as LinkServer from "./gateway/LinkServer.ts"

export class NodeBackground extends Context.Service<NodeBackground, {
  /** Dies if the link to the gateway breaks. */
  readonly failed: Effect.Effect<never>
  readonly flushLogs: Effect.Effect<void>
}>()("shoal/node/NodeBackground") {}

export const layer = (link: GatewayLink) =>
  Layer.effect(NodeBackground)(Effect.gen(function*() {
    const serving = yield* Effect.forkScoped((yield* LinkServer.LinkServer).serve(link))
    const replicator = yield* LogReplicator.make
    yield* Background.fork("log replication", replicator.run)
    return { failed: Fiber.join(serving), flushLogs: replicator.flush }
  }))
