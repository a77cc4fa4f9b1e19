/** `shoal logs`: prints function and node logs from the whole cluster. With --json, events are printed unchanged. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Line from "../../platform/telemetry/logs/Line.ts"
import * as Since from "../../platform/telemetry/logs/Since.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as LogStream from "../client/LogStream.ts"
import { UsageError } from "../Failure.ts"
import * as LogText from "../output/LogText.ts"
import * as ProjectOption from "../project/ProjectOption.ts"
import { Session } from "../Session.ts"
import type { Flags } from "./Inspect.ts"
import * as Versions from "./Versions.ts"

export interface LogsFlags extends Flags, ProjectOption.Flags {
  /** The function to show. If omitted, shows all functions and nodes. */
  readonly name: string | undefined
  readonly follow: boolean
  readonly level: string | undefined
  readonly call: string | undefined
  readonly search: string | undefined
  readonly since: string | undefined
  readonly tail: string | undefined
  readonly requests: boolean
  readonly status: string | undefined
}

export const logs = Effect.fn("Logs.logs")(function*(flags: LogsFlags) {
  const session = yield* Session
  const owner = yield* ProjectOption.resolve(flags)
  const server = yield* AdminClient.server(flags)
  if (flags.name !== undefined) yield* Versions.checkName(flags.name)
  const name = flags.name && ProjectOption.qualify(owner, flags, flags.name)
  const query = { ...yield* queryOf({ ...flags, name }), project: owner?.name, preview: owner?.preview }
  if (flags.follow) yield* session.serving
  const style = { color: session.terminal.color, named: flags.name === undefined }
  let isEmpty = true
  yield* LogStream.read({
    server,
    query,
    onEvent: (event, json) => {
      isEmpty = false
      return session.print(`${flags.json ? json : LogText.render(event, style)}\n`)
    },
    onMove: ({ origin }) => session.printError(`shoal: the node closed the log stream; reconnecting to ${origin}\n`)
  })
  const hint = query.requests ? "; nodes record only errors unless they run with --request-log all" : ""
  if (isEmpty && !flags.json) yield* session.printError(`shoal: no matching log lines${hint}\n`)
})

const queryOf = Effect.fnUntraced(function*(flags: LogsFlags) {
  const { call, follow, level, name, requests, search, since, status, tail } = flags
  const known = Line.levels.find((each) => each === level)
  if (known !== level) {
    return yield* new UsageError({ message: `--level: "${level}" is not one of ${Line.levels.join(", ")}` })
  }
  if (tail !== undefined && !/^\d{1,9}$/.test(tail)) {
    return yield* new UsageError({ message: `--tail: "${tail}" is not a non-negative integer` })
  }
  if (status !== undefined && Line.parseStatus(status) === undefined) {
    return yield* new UsageError({
      message: `--status: "${status}" is neither a status such as 404 nor a class such as 5xx`
    })
  }
  if (search !== undefined && search.length > Line.maxSearchLength) {
    return yield* new UsageError({ message: `--search: expected at most ${Line.maxSearchLength} characters` })
  }
  // Relative times use the client's clock.
  const from = since === undefined ? Option.none() : Since.parse(since, yield* Clock.currentTimeMillis)
  if (since !== undefined && Option.isNone(from)) {
    return yield* new UsageError({
      message: `--since: "${since}" is neither a time such as 2026-01-31T12:00:00Z nor a duration such as 10m`
    })
  }
  return {
    function: name,
    follow: follow || undefined,
    level: known,
    requests: requests || status !== undefined || undefined,
    status,
    call,
    search,
    since: Option.getOrUndefined(Option.map(from, Since.format)),
    tail: tail === undefined ? undefined : Number(tail)
  } satisfies LogStream.Options["query"]
})
