/** `shoal doctor`: prints the cluster's diagnostics with suggested fixes. Exits with 1 if a check fails or no node
 * responds. */
import * as Effect from "effect/Effect"
import { pluralize } from "../../os/text/Phrase.ts"
import { formatList } from "../../platform/api/NameList.ts"
import * as Schemas from "../../platform/api/Schemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as Connection from "../client/Connection.ts"
import * as Contexts from "../client/Contexts.ts"
import { pick } from "../client/Responses.ts"
import { CommandError } from "../Failure.ts"
import * as Diagnosis from "../machine/Diagnosis.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"

const Checkup = pick(Schemas.Checkup, "node", "nodes", "findings")

export const render = ({ findings, node, nodes }: typeof Checkup.Type, style: Table.Style): string => {
  const width = Math.max(...findings.map(({ check }) => check.length))
  const lines = findings.flatMap(({ check, isWell, remedy, text }) => {
    const passed = remedy === null ? Table.paint("ok    ", "green", style) : Table.paint("warn  ", "yellow", style)
    const mark = isWell ? passed : Table.paint("failed", "red", style)
    const line = `${mark}  ${Table.clean(check).padEnd(width)}  ${Table.clean(text)}`
    return remedy === null
      ? [line]
      : [line, `${" ".repeat(width + 10)}${Table.paint(Table.clean(remedy), "bold", style)}`]
  })
  const wrong = findings.filter(({ isWell }) => !isWell).length
  const warnings = findings.filter(({ isWell, remedy }) => isWell && remedy !== null).length
  const outcome = wrong > 0
    ? `${wrong} of ${findings.length} checks failed`
    : warnings > 0
    ? "no checks failed"
    : "all checks passed"
  const rest = warnings === 0 ? "" : `, with ${pluralize(warnings, "warning")}`
  const sum = `${outcome} on ${formatList(nodes ?? [node])}${rest}`
  return [...lines, "", Table.clean(sum)].join("\n")
}

const examine = Effect.fnUntraced(function*(flags: Inspect.Flags) {
  const server = yield* AdminClient.server(flags)
  const { json, read } = yield* AdminClient.send(server, "GET /system/doctor", { timeout: "1 minute" })
  const session = yield* Session
  const checkup = yield* read(Checkup)
  const machines = session.tunnel?.machines
  const findings = machines ? yield* Diagnosis.refine(server, yield* machines, checkup.findings) : checkup.findings
  const value = machines ? { ...json as object, findings } : json
  yield* Inspect.report(flags, value, render({ ...checkup, findings }, Inspect.style(session)))
  const wrong = findings.filter(({ isWell }) => !isWell).map(({ check }) => check)
  if (wrong.length > 0) {
    return yield* new CommandError({ message: `checks failed: ${wrong.join(", ")}`, printed: true })
  }
})

/** Asks the machines of an SSH login why no node responds. */
const explainOutage = Effect.fnUntraced(function*(flags: Connection.Flags, error: CommandError) {
  const context = yield* Contexts.select(flags)
  const machines = context === undefined ? [] : Contexts.machinesOf(context)
  const findings = yield* Diagnosis.examine(machines.filter(({ name }) => name === (flags.onNode ?? name)))
  const [first] = findings
  return yield* first === undefined ? error : new CommandError({
    reason: "unreachable",
    retryable: true,
    message: ["no node responds", ...findings.map(({ text }) => text)].join("\n"),
    remedy: first.remedy ?? ""
  })
})

export const doctor = Effect.fn("Doctor.doctor")((flags: Inspect.Flags & Connection.Flags) =>
  Effect.catchTag(
    Connection.provide(flags, examine(flags)),
    "CommandError",
    (error) => error.reason === "unreachable" ? explainOutage(flags, error) : Effect.fail(error)
  )
)
