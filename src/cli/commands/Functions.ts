/** `shoal functions`: lists the functions with their recent calls, or shows one function. */
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as ActivityOrder from "../../platform/api/ActivityOrder.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { usage } from "../Failure.ts"
import * as ActivityReport from "../output/ActivityReport.ts"
import * as Report from "../output/Report.ts"
import * as Table from "../output/Table.ts"
import * as ProjectOption from "../project/ProjectOption.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"

interface Flags extends Inspect.Flags, ProjectOption.Flags {
  readonly name: string | undefined
  readonly sort: string | undefined
  readonly filter: string | undefined
}

const list = Effect.fnUntraced(function*({ filter, sort = "name", ...flags }: Flags) {
  if (!ActivityOrder.isKey(sort)) return yield* usage(`--sort must be one of ${ActivityOrder.keys.join(", ")}`)
  const owner = yield* ProjectOption.resolve(flags)
  const server = yield* AdminClient.server(flags)
  const { json, read } = yield* AdminClient.send(server, "GET /system/functions", { query: { activity: "true" } })
  if (flags.json && (filter ?? owner) === undefined && sort === "name") return yield* Inspect.printJson(json)
  const all = (yield* read(Report.Functions)).map((each, at) => ({ ...each, at }))
  const own = all.filter(({ options }) => owner === undefined || ProjectNames.isSame(options?.project, owner))
  const shown = ActivityOrder.sort(own.filter((each) => ActivityOrder.matches(each, filter ?? "")), sort)
  const table = all.length > 0 && shown.length === 0
    ? `no function matches ${Table.clean(filter ?? (owner === undefined ? "" : ProjectNames.describe(owner)))}`
    : Report.functions(shown, Inspect.style(yield* Session))
  yield* Inspect.report(flags, Array.isArray(json) ? shown.map(({ at }) => json[at]) : json, table)
  // Programs that read the table expect one line for each function.
  const { activity } = all[0] ?? {}
  if (!flags.json && activity !== undefined) yield* (yield* Session).printError(`${ActivityReport.caption(activity)}\n`)
})

const show = Effect.fnUntraced(function*(flags: Flags, given: string) {
  if ((flags.sort ?? flags.filter) !== undefined) {
    return yield* usage("--sort and --filter apply to the list; omit the name")
  }
  const owner = yield* ProjectOption.resolve(flags)
  const name = ProjectOption.qualify(owner, flags, given)
  const server = yield* AdminClient.server(flags)
  const { json, read } = yield* AdminClient.send(server, "GET /system/functions/:name", { params: { name } })
  const history = yield* AdminClient.send(server, "GET /system/functions/:name/activity", { params: { name } })
  if (flags.json) {
    return yield* Inspect.printJson(Predicate.isObject(json) ? { ...json, activity: history.json } : json)
  }
  const style = Inspect.style(yield* Session)
  const load = Report.load(yield* read(Report.Load), style)
  const activity = ActivityReport.history(yield* history.read(ActivityReport.History), style)
  yield* Inspect.report(flags, json, `${load}\n\n${activity}`.trim())
})

export const functions = (flags: Flags) => flags.name === undefined ? list(flags) : show(flags, flags.name)
