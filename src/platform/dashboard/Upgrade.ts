/** The upgrade panel: nodes by version, canary traffic, step history and controls. The text comes from `UpgradeText`,
 * which the CLI also uses. */
import type * as Schemas from "../api/Schemas.ts"
import * as UpgradeText from "../api/UpgradeText.ts"
import * as Client from "./Client.ts"
import * as ClusterDiagram from "./ClusterDiagram.ts"
import { type Child, type Element, h, remark, small } from "./Dom.ts"
import * as Polling from "./Polling.ts"
import type { Cluster } from "./State.ts"
import * as Text from "./Text.ts"
import * as Toasts from "./Toasts.ts"

type Action = UpgradeText.Choice["action"]

/** Returns the target version of the upgrade in progress, if any. */
export const arriving = ({ release }: Cluster): string | undefined =>
  release?.release !== undefined && release.release !== null && UpgradeText.isRunning(release.release)
    ? release.release.to
    : undefined

const sendAction = async (action: Action): Promise<void> => {
  try {
    await Client.fetchJson("POST /system/release", { payload: { action } })
  } catch (error) {
    Toasts.show({ kind: "bad", title: Client.messageOf(error), lines: [] })
  }
  await Polling.refresh()
}

const names: Readonly<Record<Action, string>> = {
  apply: "Apply",
  retry: "Try again",
  finalize: "Finalize",
  promote: "Promote",
  pause: "Pause",
  resume: "Resume",
  abort: "Roll back"
}

const button = ({ action, does }: UpgradeText.Choice): Element =>
  h(
    "button",
    { key: action, type: "button", class: "choose", title: does, on: { click: () => void sendAction(action) } },
    names[action]
  )

const time = (iso: string): string => Text.clock(Date.parse(iso), Date.now())

/** Draws one fish per node running a version. Nodes that are still starting are faded. */
const renderGroup = (
  version: string,
  kind: string,
  members: ReadonlyArray<Schemas.Member>,
  starting: ReadonlyArray<string>
) =>
  h(
    "div",
    { key: kind, class: `school ${kind}` },
    h("h3", {}, version, small(` ${members.length === 1 ? "one node" : `${members.length} nodes`}`)),
    h(
      "ul",
      {},
      ...members.map(({ id, role }) =>
        h("li", { key: id, title: role ?? "" }, ClusterDiagram.fish(role ?? "member"), id)
      ),
      ...starting.map((id) =>
        h("li", { key: id, class: "starting", title: "starting" }, ClusterDiagram.fish("member"), id)
      )
    )
  )

const share = ({ from, numbers, share, to }: Schemas.Upgrade): Element => {
  const counts = (version: string, { calls, errors }: typeof numbers.next) =>
    `${version}: ${calls === 0 ? "no calls yet" : `${Text.amount(errors)} of ${Text.amount(calls)} calls failed`}`
  return h(
    "div",
    { class: "share" },
    h("div", { class: "bar", style: { "--share": `${share}%` }, "aria-hidden": "true" }),
    remark(`${counts(to, numbers.next)}, ${counts(from, numbers.former)}`)
  )
}

const steps = ({ steps }: Schemas.Upgrade): Element => {
  const lines = steps.toReversed().map(({ at, text }) =>
    h("li", { key: `${at} ${text}` }, h("time", { datetime: at }, Text.moment(Date.parse(at), Date.now())), text)
  )
  return h(
    "div",
    { class: "steps" },
    h("ol", {}, ...lines.slice(0, shownSteps)),
    lines.length > shownSteps &&
      h("details", {}, h("summary", {}, "Earlier steps"), h("ol", {}, ...lines.slice(shownSteps)))
  )
}
const shownSteps = 5

const upgrade = (release: Schemas.Upgrade, { members }: Cluster): ReadonlyArray<Child> => {
  const { from, nodes, phase, to } = release
  const here = members.filter(({ status }) => status === "alive" || status === "suspect")
  const of = (version: string) => here.filter((one) => one.release === version)
  const starting = nodes.filter(({ name, state }) => state === "asked" && !here.some(({ id }) => id === name))
  const failed = nodes.filter(({ state }) => state === "failed")
  return [
    h(
      "header",
      {},
      h("h2", { id: "release" }, `Shoal ${from} → ${to}`),
      ...UpgradeText.choices(release).map(button)
    ),
    h(
      "p",
      { role: "status" },
      `${Text.sentence(UpgradeText.describeState(release))} `,
      h("span", { class: "quiet" }, `Next: ${UpgradeText.describeNext(release, time)}.`)
    ),
    UpgradeText.isRunning(release) && h(
      "div",
      { class: "schools" },
      renderGroup(from, "old", of(from), []),
      renderGroup(to, "new", of(to), starting.map(({ name }) => name))
    ),
    (phase === "growing" || phase === "paused") && share(release),
    ...failed.map(({ detail, name, replaces }) =>
      h(
        "p",
        { key: name, class: "bad" },
        `${name} could not replace ${replaces}: ${detail ?? "it did not start"}`
      )
    ),
    steps(release)
  ]
}

/** Renders the panel. It is shown only when there is an unfinalized upgrade, a new release, or an error reading the
 * release source. */
export const view = (cluster: Cluster): Child => {
  const { release: status } = cluster
  if (status === undefined) return false
  const { failed, found, problem, release } = status
  const wasAborted = failed.some(({ version }) => version === found)
  const isVisible = release !== null && !(release.phase === "over" && release.final)
  if (!isVisible && found === null && problem === null) return false
  return h(
    "section",
    { key: "release", class: "release", "aria-labelledby": "release" },
    ...isVisible && release !== null ? upgrade(release, cluster) : [],
    found !== null && arriving(cluster) === undefined &&
      h(
        "header",
        { key: "found" },
        h("h2", { id: isVisible ? undefined : "release" }, `Shoal ${found} is available.`),
        wasAborted && h("span", { class: "quiet" }, "The last attempt was aborted."),
        button({ action: wasAborted ? "retry" : "apply", does: `gradually upgrades all nodes to ${found}` })
      ),
    problem !== null && h("p", { key: "problem", class: "bad" }, `Cannot check for new releases: ${problem}`)
  )
}
