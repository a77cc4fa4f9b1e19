/** Reads the connection, affinity and single-instance settings of a deploy. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Sessions from "../../functions/options/Sessions.ts"
import * as DurationText from "../../os/DurationText.ts"
import { UsageError } from "../Failure.ts"
import * as DeployOption from "./DeployOption.ts"

const parseMs = (flag: string, text: string, schema: Schema.Codec<number>): Effect.Effect<number, UsageError> =>
  Option.match(DurationText.parse(text, { allowZero: true }), {
    onNone: () =>
      Effect.fail(new UsageError({ message: `--${flag}: "${text}" is not a duration; use a value such as 30s or 5m` })),
    onSome: (duration) => DeployOption.decodeFlag(flag, schema, Duration.toMillis(duration))
  })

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
      if (idle !== undefined) limits.idleMs = yield* parseMs("connection-idle", idle, Sessions.IdleMs)
      if (drain !== undefined) limits.drainMs = yield* parseMs("connection-drain", drain, Sessions.DrainMs)
      if (affinity !== undefined) yield* DeployOption.decodeFlag("affinity", Sessions.Affinity, affinity)
      const connections = streams || flags.longStreams === true ? { ...limits, streams: true as const } : limits
      return {
        ...(Object.keys(connections).length === 0 ? {} : { connections }),
        ...(affinity === undefined ? {} : { affinity }),
        ...(flags.singleInstance === true || file.singleInstance === true ? { singleInstance: true as const } : {})
      }
    })
})
