/** Shows the findings of `shoal doctor`, with their remedies. */
import type * as Schemas from "../api/Schemas.ts"
import * as Client from "./Client.ts"
import type { Cluster } from "./Cluster.ts"
import { type Child, type Element, h, remark, withCode } from "./Dom.ts"
import * as Functions from "./Functions.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"
import type * as Text from "./Text.ts"

/** The failures that put data at risk come first, and then those that cause most others. */
const worst = ["kv", "sql", "disk", "volumes", "replication", "members", "memory"]

const rankOf = ({ check }: Schemas.Finding): number => worst.includes(check) ? worst.indexOf(check) : worst.length

/** Its probes take seconds, so it is polled less often, unless the page would contradict itself. */
export const read = (cluster: Cluster): Text.Checkup => {
  const [failing = 0] = Resource.track(() => Functions.read(cluster)?.value?.totals.failing)
  const revision = `${cluster.revision} ${failing > 0}`
  const options = { intervalMs: 10_000, timeoutMs: 60_000, revision }
  const { error, isLate, isReplaced, value } = Resource.read("GET /system/doctor", {}, options)
  if (Client.isOutOfScope(error)) return "forbidden"
  if (error !== undefined) {
    return [{ check: "doctor", isWell: false, text: error.message, remedy: "Run `shoal doctor`." }]
  }
  return value === undefined || isReplaced || isLate ? "pending" : value.findings
}

const list = (findings: ReadonlyArray<Schemas.Finding>): Element =>
  h(
    "ul",
    {},
    ...findings.map(({ check, function: name, isWell, remedy, text }) =>
      h(
        "li",
        {},
        h("strong", { class: isWell ? "trouble" : "bad" }, `${check}: `),
        ...name === undefined ? withCode(text) : [h("a", { href: `#/apps/${name}` }, ...withCode(text))],
        remark(...withCode(remedy ?? ""))
      )
    )
  )

export const view = (cluster: Cluster): Child => {
  const checkup = read(cluster)
  const findings = typeof checkup === "string" ? [] : checkup
  const failures = findings.filter(({ isWell }) => !isWell).toSorted((a, b) => rankOf(a) - rankOf(b))
  const warnings = findings.filter(({ isWell, remedy }) => isWell && remedy !== null)
  return Panel.view({ label: "Problems", class: "problems" }, () => [
    failures.length > 0 && list(failures),
    warnings.length > 0 &&
    h("details", {}, h("summary", {}, `${warnings.length} warning${warnings.length === 1 ? "" : "s"}`), list(warnings))
  ])
}
