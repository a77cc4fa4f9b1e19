/** A release of Shoal itself: which nodes run which version, what share of the calls the new ones have, every step, and what a person
 * can do.
 *
 * Boundary: `ReleaseWords` has the sentences, which the terminal shows too. */
import * as ReleaseWords from "../admin/ReleaseWords.ts"
import type * as Shapes from "../admin/Shapes.ts"
import * as Client from "./Client.ts"
import { type Child, type Element, h } from "./Dom.ts"
import * as Feed from "./Feed.ts"
import * as Notices from "./Notices.ts"
import * as Pond from "./Pond.ts"
import type { Cluster } from "./State.ts"
import * as Words from "./Words.ts"

type Action = ReleaseWords.Choice["action"]

/** The version that takes the place of another one now. */
export const arriving = ({ release }: Cluster): string | undefined =>
  release?.release !== undefined && release.release !== null && ReleaseWords.isRunning(release.release)
    ? release.release.to
    : undefined

const tell = async (action: Action): Promise<void> => {
  try {
    await Client.ask("system/release", { method: "POST", body: { action } })
  } catch (error) {
    Notices.say({ kind: "bad", title: error instanceof Error ? error.message : String(error), lines: [] })
  }
  await Feed.refresh()
}

const names: Readonly<Record<Action, string>> = {
  apply: "Apply",
  retry: "Try again",
  finalize: "Make final",
  promote: "Promote",
  pause: "Pause",
  resume: "Resume",
  abort: "Go back"
}

const button = ({ action, does }: ReleaseWords.Choice): Element =>
  h(
    "button",
    { key: action, type: "button", class: "choose", title: does, on: { click: () => void tell(action) } },
    names[action]
  )

const time = (iso: string): string => Words.clock(Date.parse(iso), Date.now())

/** The nodes of one version, each a fish; those that are being started are pale. */
const school = (
  version: string,
  kind: string,
  members: ReadonlyArray<Shapes.Member>,
  starting: ReadonlyArray<string>
) =>
  h(
    "div",
    { key: kind, class: `school ${kind}` },
    h("h3", {}, version, h("small", {}, ` ${members.length === 1 ? "one node" : `${members.length} nodes`}`)),
    h(
      "ul",
      {},
      ...members.map(({ id, role }) => h("li", { key: id, title: role ?? "" }, Pond.fish(role ?? "member"), id)),
      ...starting.map((id) =>
        h("li", { key: id, class: "starting", title: "is being started" }, Pond.fish("member"), id)
      )
    )
  )

const share = ({ from, numbers, share, to }: Shapes.Upgrade): Element => {
  const counts = (version: string, { calls, errors }: typeof numbers.next) =>
    `${version}: ${calls === 0 ? "no calls yet" : `${Words.amount(errors)} of ${Words.amount(calls)} calls failed`}`
  return h(
    "div",
    { class: "share" },
    h("div", { class: "bar", style: { "--share": `${share}%` }, "aria-hidden": "true" }),
    h("p", { class: "quiet" }, `${counts(to, numbers.next)}, ${counts(from, numbers.former)}`)
  )
}

const steps = ({ steps }: Shapes.Upgrade): Element => {
  const lines = steps.toReversed().map(({ at, text }) =>
    h("li", { key: `${at} ${text}` }, h("time", { datetime: at }, Words.moment(Date.parse(at), Date.now())), text)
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

const upgrade = (release: Shapes.Upgrade, { members }: Cluster): ReadonlyArray<Child> => {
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
      ...ReleaseWords.choices(release).map(button)
    ),
    h(
      "p",
      { role: "status" },
      `${Words.sentence(ReleaseWords.standing(release))} `,
      h("span", { class: "quiet" }, `Next: ${ReleaseWords.next(release, time)}.`)
    ),
    ReleaseWords.isRunning(release) && h(
      "div",
      { class: "schools" },
      school(from, "old", of(from), []),
      school(to, "new", of(to), starting.map(({ name }) => name))
    ),
    (phase === "growing" || phase === "paused") && share(release),
    ...failed.map(({ detail, name, replaces }) =>
      h(
        "p",
        { key: name, class: "bad" },
        `${name} could not take the place of ${replaces}: ${detail ?? "it did not start"}`
      )
    ),
    steps(release)
  ]
}

/** Nothing where there is nothing to tell: no release is under way, was found or has just ended. */
export const view = (cluster: Cluster): Child => {
  const { release: status } = cluster
  if (status === undefined) return false
  const { failed, found, problem, release } = status
  const isGivenUp = failed.some(({ version }) => version === found)
  const isTold = release !== null && !(release.phase === "over" && release.final)
  if (!isTold && found === null && problem === null) return false
  return h(
    "section",
    { key: "release", class: "release", "aria-labelledby": "release" },
    ...isTold && release !== null ? upgrade(release, cluster) : [],
    found !== null && arriving(cluster) === undefined &&
      h(
        "header",
        { key: "found" },
        h("h2", { id: isTold ? undefined : "release" }, `Shoal ${found} is there.`),
        isGivenUp && h("span", { class: "quiet" }, "It was given up."),
        button({ action: isGivenUp ? "retry" : "apply", does: `replaces all nodes by ${found}, step by step` })
      ),
    problem !== null && h("p", { key: "problem", class: "bad" }, `No news of releases: ${problem}`)
  )
}
