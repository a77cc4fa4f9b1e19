/** `shoal members`, `shoal status` and `shoal functions`. With --json, they print the node's response unchanged. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Schema from "effect/Schema"
import * as MemberFilter from "../../admin/MemberFilter.ts"
import * as Client from "../Client.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as Report from "../Report.ts"
import { Session } from "../Session.ts"
import type * as Table from "../Table.ts"

export interface Flags {
  readonly server: string | undefined
  readonly json: boolean
}

/** Returns the color and width settings for stdout. */
export const style = (session: Session["Service"]): Table.Style => ({
  color: session.terminal.color,
  width: session.terminal.interactive ? session.terminal.columns() || undefined : undefined
})

/** Decodes an admin API response. `what` describes the request in error messages. */
export const decode = <A, I>(
  schema: Schema.Codec<A, I>,
  value: unknown,
  what: string
): Effect.Effect<A, CommandError> =>
  Effect.mapError(
    Schema.decodeUnknownEffect(schema)(value),
    (error) =>
      new CommandError({
        message: `unexpected response to ${what}: ${error.message.split("\n", 1)[0]}`,
        remedy: "The node may be running a different version of Shoal; use --json to see the raw response."
      })
  )

/** Creates a command that fetches `path` and prints the response. */
export const makeCommand = <A, I>(
  path: string,
  schema: Schema.Codec<A, I>,
  render: (value: A, style: Table.Style) => string
) =>
  Effect.fn("Inspect.run")(function*(flags: Flags, select: (value: unknown) => unknown = (value) => value) {
    const session = yield* Session
    const server = yield* Client.serverUrl(flags.server, session.env)
    const value = select(yield* Client.json(server, { method: "GET", path }))
    if (flags.json) return yield* session.print(`${Formatter.formatJson(value, { space: 2 })}\n`)
    const decoded = yield* decode(schema, value, path)
    yield* session.print(`${render(decoded, style(session))}\n`)
  })

const listMembers = makeCommand("/system/members", Report.Members, Report.members)

/** Lists the members. Filters are applied on the client, because nodes older than 0.3.0 ignore them. */
export const members = Effect.fnUntraced(function*(flags: Flags & MemberFilter.Filters) {
  const matches = yield* Effect.mapError(
    Effect.fromResult(MemberFilter.parse(flags)),
    (message) => new UsageError({ message })
  )
  yield* listMembers(
    flags,
    (value) =>
      Schema.is(Report.Members)(value) ? value.filter((member) => matches(member, Report.tagsOf(member))) : value
  )
})

export const status = makeCommand("/system/status", Report.Status, Report.status)
export const functions = (flags: Flags & { readonly name?: string | undefined }) =>
  flags.name === undefined
    ? makeCommand("/system/functions", Report.Functions, Report.functions)(flags)
    : makeCommand(`/system/functions/${encodeURIComponent(flags.name)}`, Report.Load, Report.load)(flags)
