/** Reads the connection, affinity and single-instance settings of a deploy. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Sessions from "../../functions/options/Sessions.ts"
import * as DeployOption from "./DeployOption.ts"

export const option = DeployOption.make({
  fields: {
    connections: Schema.Struct({ ...Sessions.Connections.fields, streams: Schema.optionalKey(Schema.Boolean) }),
    affinity: Sessions.Affinity,
    singleInstance: Schema.Boolean
  },
  resolve: (flags, file) =>
    Effect.gen(function*() {
      const { affinity = file.affinity, connectionDrain: drain, connectionIdle: idle, maxConnections: max } = flags
      const { streams = false, ...limits } = file.connections ?? {}
      if (max !== undefined) {
        limits.max = yield* DeployOption.decodeFlag("max-connections", Sessions.MaxConnections, Number(max))
      }
      if (idle !== undefined) limits.idleMs = yield* DeployOption.decodeMs("connection-idle", idle, Sessions.IdleMs)
      if (drain !== undefined) {
        limits.drainMs = yield* DeployOption.decodeMs("connection-drain", drain, Sessions.DrainMs)
      }
      if (affinity !== undefined) yield* DeployOption.decodeFlag("affinity", Sessions.Affinity, affinity)
      const connections = streams || flags.longStreams === true ? { ...limits, streams: true as const } : limits
      return {
        ...(Object.keys(connections).length === 0 ? {} : { connections }),
        ...(affinity === undefined ? {} : { affinity }),
        ...(flags.singleInstance === true || file.singleInstance === true ? { singleInstance: true as const } : {})
      }
    })
})
