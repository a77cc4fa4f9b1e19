/** `shoal doctor`: prints a node's diagnostics with suggested fixes. Exits with 1 if a check fails or the node is
 * unreachable. */
import * as Effect from "effect/Effect"
import * as Schemas from "../../admin/Schemas.ts"
import * as AdminClient from "../AdminClient.ts"
import { CommandError } from "../Failure.ts"
import { pick } from "../Responses.ts"
import { Session } from "../Session.ts"
import * as Table from "../Table.ts"
import * as Inspect from "./Inspect.ts"

const Checkup = pick(Schemas.Checkup, "node", "findings")

const tooOld = new CommandError({
  message: "this node's version of Shoal does not support `shoal doctor`",
  remedy: "Choose a newer node with --server URL; `shoal members` shows each node's version."
})

export const render = ({ findings, node }: typeof Checkup.Type, style: Table.Style): string => {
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
  const sum = wrong === 0 ? `all checks passed on ${node}` : `${wrong} of ${findings.length} checks failed on ${node}`
  return [...lines, "", Table.clean(sum)].join("\n")
}

export const doctor = Effect.fn("Doctor.doctor")(function*(flags: Inspect.Flags) {
  const server = yield* AdminClient.server(flags)
  const { json, read } = yield* AdminClient.send(server, "GET /system/doctor", {}).pipe(
    Effect.mapError((error) => error.answer?.["reason"] === "not-found" ? tooOld : error)
  )
  const checkup = yield* read(Checkup)
  yield* Inspect.report(flags, json, render(checkup, Inspect.style(yield* Session)))
  const wrong = checkup.findings.filter(({ isWell }) => !isWell).map(({ check }) => check)
  if (wrong.length > 0) {
    return yield* new CommandError({ message: `checks failed: ${wrong.join(", ")}`, printed: true })
  }
})
