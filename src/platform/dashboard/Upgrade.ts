/** The upgrade panel: nodes by version, canary traffic, step history and controls. The text comes from `UpgradeText`,
 * which the CLI also uses. */
import type * as Schemas from "../api/Schemas.ts"
import * as UpgradeText from "../api/UpgradeText.ts"
import * as Action from "./Action.ts"
import * as Client from "./Client.ts"
import type { Cluster } from "./Cluster.ts"
import * as ClusterDiagram from "./ClusterDiagram.ts"
import { type Child, type Element, h, remark, small } from "./Dom.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"
import * as Text from "./Text.ts"

/** Returns undefined if upgrades are disabled on the node. */
const read = ({ status }: Cluster): Schemas.ReleaseStatus | undefined =>
  status.releases === true ? Resource.read("GET /system/release", {}).value : undefined

/** Returns the target version of the upgrade in progress, if any. */
export const arriving = (cluster: Cluster): string | undefined => {
  const upgrade = read(cluster)?.release ?? undefined
  return upgrade !== undefined && UpgradeText.isRunning(upgrade) ? upgrade.to : undefined
}

const names: Readonly<Record<UpgradeText.Choice["action"], string>> = {
  apply: "Apply",
  retry: "Try again",
  finalize: "Finalize",
  promote: "Promote",
  pause: "Pause",
  resume: "Resume",
  abort: "Roll back"
}

/** The other commands replace nodes or delete a release. */
const isHarmless = (action: UpgradeText.Choice["action"]): boolean => action === "pause" || action === "resume"

const button = ({ action, does }: UpgradeText.Choice): Element =>
  Action.button({
    subject: "upgrade",
    label: names[action],
    title: `${names[action]}: ${does}`,
    question: () => isHarmless(action) ? undefined : { title: `${names[action]}?`, lines: [`This ${does}.`] },
    run: async () => {
      await Client.send("POST /system/release", { payload: { action } })
      return `Shoal now ${does}`
    }
  }, "choose")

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
    h("li", { key: `${at} ${text}` }, h("time", { dateTime: at }, Text.moment(Date.parse(at), Date.now())), text)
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
      h("h2", {}, `Shoal ${from} → ${to}`),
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

const renderStatus = ({ failed, found, problem, release }: Schemas.ReleaseStatus, cluster: Cluster) => {
  const wasAborted = failed.some(({ version }) => version === found)
  const isVisible = release !== null && !(release.phase === "over" && release.final)
  return [
    isVisible && h("div", {}, ...upgrade(release, cluster)),
    found !== null && arriving(cluster) === undefined &&
    h(
      "header",
      {},
      h("h2", {}, `Shoal ${found} is available.`),
      wasAborted && h("span", { class: "quiet" }, "The last attempt was aborted."),
      button({ action: wasAborted ? "retry" : "apply", does: `gradually upgrades all nodes to ${found}` })
    ),
    problem !== null && h("p", { class: "bad" }, `Cannot check for new releases: ${problem}`)
  ]
}

/** Renders the panel. It is shown only when there is an unfinalized upgrade, a new release, or an error reading the
 * release source. */
export const view = (cluster: Cluster): Child =>
  Panel.view({ label: "Upgrade", class: "release" }, () => {
    const status = read(cluster)
    return status === undefined ? [] : renderStatus(status, cluster)
  })
