/** `shoal agent`: runs a membership-only node that prints membership changes and can maintain a members file. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as References from "effect/References"
import * as Result from "effect/Result"
import * as MembersFile from "../../library/hooks/MembersFile.ts"
import type { Change } from "../../library/membership/Changes.ts"
import type { Member } from "../../library/swim/Member.ts"
import * as Agent from "../../node/agent/Agent.ts"
import * as Interfaces from "../../os/net/Interfaces.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as NodeSettings from "../../platform/config/NodeSettings.ts"
import { fromNode, UsageError } from "../Failure.ts"
import * as KeyOption from "../input/KeyOption.ts"
import { Session } from "../Session.ts"
import { configuration, logger } from "./Up.ts"

export interface AgentFlags extends NodeSettings.Flags, KeyOption.Flags {
  readonly config: string | undefined
  readonly json: boolean
}

export const agent = Effect.fn("Agent.agent")(function*(flags: AgentFlags) {
  const session = yield* Session
  const { env, hostname, version } = session
  const file = yield* configuration(flags.config ?? env["SHOAL_CONFIG"])
  const keys = yield* KeyOption.read(flags, env, file?.values)
  // Ignore SHOAL_HTTP and the configuration file's `http` setting, which may be meant for a node on the same machine.
  const http = flags.http ?? (env["SHOAL_AGENT_HTTP"] || undefined)
  // An agent has no default data directory.
  const resolved = NodeSettings.resolve({
    flags: { ...flags, http: http ?? "127.0.0.1:0", isolation: "off" },
    env,
    file,
    hostname,
    addressOn: Interfaces.find,
    textOf: TextFile.readSync,
    home: "",
    version,
    keyed: keys.length > 0
  })
  if (Result.isFailure(resolved)) {
    const source = flags.http === undefined ? "SHOAL_AGENT_HTTP:" : "--http:"
    return yield* new UsageError({ message: resolved.failure.replace(/^--http:/, source) })
  }
  const config = {
    ...resolved.success,
    keys,
    http: http === undefined ? undefined : resolved.success.http,
    dataDir: NodeSettings.isGiven({ flags, env, file }, "dataDir") ? resolved.success.dataDir : undefined
  }
  yield* session.forget(["SHOAL_KEY"], flags.key !== undefined)
  yield* session.serving
  const print = flags.json
    ? (event: Line) => session.print(`${Formatter.formatJson(event)}\n`)
    : (event: Line) => session.print(`${formatEvent(event)}\n`)
  const hooks: Agent.Hooks = {
    onReady: (self) => print({ event: "ready", ...self }),
    onChange: (change) => Effect.forEach(lines(change), print, { discard: true })
  }
  yield* Effect.andThen(KeyOption.inspect(flags, env, file?.values), Agent.run(config, hooks)).pipe(
    Effect.mapError(fromNode(config.name)),
    Effect.provideService(References.MinimumLogLevel, NodeSettings.severities[config.logLevel]),
    Effect.provide(logger)
  )
})

type MemberInfo = ReturnType<typeof MembersFile.describe>

type Line =
  | { readonly event: "ready"; readonly name: string; readonly gossip: string; readonly http?: string }
  | {
    readonly event:
      | "known"
      | "joined"
      | "updated"
      | "suspected"
      | "refuted"
      | "failed"
      | "left"
      | "forgotten"
      | "replaced"
  }
    & MemberInfo

const events = {
  Joined: "joined",
  Updated: "updated",
  Suspected: "suspected",
  Refuted: "refuted",
  Failed: "failed",
  Left: "left",
  Forgotten: "forgotten",
  Replaced: "replaced"
} as const

const line = (event: Exclude<Line["event"], "ready">, member: Member): Line => ({
  event,
  ...MembersFile.describe(member)
})

/** Converts a membership change to output events. A snapshot produces one event per member. Snapshots arrive at startup
 * and whenever the subscription's buffer overflows. */
const lines = (change: Change): ReadonlyArray<Line> => {
  if (change._tag === "Snapshot") return change.members.map((member) => line("known", member))
  if (change._tag === "ItemChanged") return []
  return [line(events[change._tag], change.member)]
}

const formatEvent = (event: Line): string =>
  event.event === "ready"
    ? `${event.name} is ready: gossip ${event.gossip}${event.http === undefined ? "" : `, http ${event.http}`}`
    : `${event.event.padEnd(9)} ${event.id} ${event.address} ${event.status}`
