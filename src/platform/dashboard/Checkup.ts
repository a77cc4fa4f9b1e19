/** Shows the findings of `shoal doctor`, with their remedies. Its probes take seconds, so it is polled separately. */
import type * as Schemas from "../api/Schemas.ts"
import * as Client from "./Client.ts"
import { type Child, type Element, h, remark } from "./Dom.ts"
import { changed, type Cluster, state } from "./State.ts"
import * as Text from "./Text.ts"

const intervalMs = 10_000
/** More failures would push the nodes off the first screen. */
const maxShown = 3

let last: { readonly at: number; readonly members: string } | undefined
let isPolling = false

/** Runs the checks if they are due. A change of the members makes the last result obsolete. */
export const refresh = async (cluster: Cluster): Promise<void> => {
  const members = cluster.members.map(({ id, startedAt, status }) => `${id} ${status} ${startedAt}`).join()
  if (last?.members !== members) state.checkup = "pending"
  if (isPolling || (last?.members === members && performance.now() - last.at < intervalMs)) return
  isPolling = true
  state.checkup = await Client.fetchJson("GET /system/doctor", { signal: AbortSignal.timeout(60_000) }).then(
    (value) => value.findings,
    (error) =>
      Client.isOutOfScope(error)
        ? "forbidden"
        : [{ check: "doctor", isWell: false, text: Client.messageOf(error), remedy: "Run `shoal doctor`." }]
  )
  last = { at: performance.now(), members }
  isPolling = false
  changed()
}

export const withCode = (text: string): ReadonlyArray<Child> =>
  Text.sanitize(text).split("`").map((part, at) => at % 2 === 1 ? h("code", {}, part) : part)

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

export const view = (): Child => {
  const findings = typeof state.checkup === "string"
    ? []
    : state.checkup.filter(({ remedy, isWell }) => !isWell || remedy !== null)
  const failures = findings.filter(({ isWell }) => !isWell)
  const warnings = findings.filter(({ isWell }) => isWell)
  return findings.length > 0 && h(
    "section",
    { key: "problems", class: "problems", "aria-label": "Problems" },
    list(failures.slice(0, maxShown)),
    failures.length > maxShown &&
      h("details", {}, h("summary", {}, `${failures.length - maxShown} more`), list(failures.slice(maxShown))),
    warnings.length > 0 &&
      h(
        "details",
        {},
        h("summary", {}, `${warnings.length} warning${warnings.length === 1 ? "" : "s"}`),
        list(warnings)
      )
  )
}
