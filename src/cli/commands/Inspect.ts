/** `shoal members` and `shoal status`. Also prints the output of other commands. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Schema from "effect/Schema"
import * as MemberFilter from "../../platform/admin/MemberFilter.ts"
import type { Route } from "../../platform/api/AdminRequest.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { usage } from "../Failure.ts"
import * as Report from "../output/Report.ts"
import type * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"

export interface Flags {
  readonly server: string | undefined
  readonly json: boolean
}

/** Returns the color and width settings for stdout. */
export const style = (session: Session["Service"]): Table.Style => ({
  color: session.terminal.color,
  width: session.terminal.interactive ? session.terminal.columns() || undefined : undefined
})

export const printJson = (value: unknown) =>
  Session.use(({ print }) => print(`${Formatter.formatJson(value, { space: 2 })}\n`))

/** Prints `value` with --json, and `summary` otherwise. */
export const report = ({ json }: Pick<Flags, "json">, value: unknown, summary: string) =>
  json ? printJson(value) : Session.use(({ print }) => print(`${summary}\n`))

/** Runs a command that sends one request. Prints the response unchanged with --json, and renders it otherwise. */
export const show = Effect.fnUntraced(function*<R extends Route, A, I>(
  flags: Flags,
  route: R,
  options: AdminClient.CallOptions<R, A, I>,
  render: (value: A, style: Table.Style) => string
) {
  const { json, read } = yield* AdminClient.send<R>(yield* AdminClient.server(flags), route, options)
  yield* report(flags, json, flags.json ? "" : render(yield* read<A, I>(options.reads), style(yield* Session)))
})

/** Lists the members that match the filters. */
export const members = Effect.fnUntraced(function*(flags: Flags & MemberFilter.Filters) {
  const matches = yield* Effect.mapError(Effect.fromResult(MemberFilter.parse(flags)), usage)
  const { json, read } = yield* AdminClient.send(yield* AdminClient.server(flags), "GET /system/members", {})
  const select = (all: ReadonlyArray<Report.Member>) => all.filter((member) => matches(member, member.tags ?? {}))
  const table = flags.json ? "" : Report.members(select(yield* read(Report.Members)), style(yield* Session))
  yield* report(flags, Schema.is(Report.Members)(json) ? select(json) : json, table)
})

export const status = (flags: Flags) => show(flags, "GET /system/status", { reads: Report.Status }, Report.status)
