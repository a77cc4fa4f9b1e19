/** A function's problems, where its calls spend their time, and plots of its last hour with its deploys marked. */
import type * as ActivitySchemas from "../api/ActivitySchemas.ts"
import type * as Schemas from "../api/Schemas.ts"
import { type Child, type Element, h, withCode } from "./Dom.ts"
import * as Text from "./Text.ts"

type Minute = ActivitySchemas.History["minutes"][number]

/** One part of a stacked bar. `kind` is its CSS class. */
interface Series {
  readonly kind: string
  readonly label: string
  readonly read: (minute: Minute) => number | null
}

interface Plot {
  readonly title: string
  readonly format: (value: number) => string
  readonly series: ReadonlyArray<Series>
}

const slots = 60
const height = 40

const plots: ReadonlyArray<Plot> = [{
  title: "Calls per minute",
  format: Text.amount,
  series: [
    { kind: "errors", label: "errors", read: ({ errors }) => errors },
    { kind: "abandoned", label: "abandoned", read: ({ abandoned }) => abandoned },
    { kind: "answered", label: "answered", read: ({ abandoned, calls, errors }) => calls - errors - abandoned }
  ]
}, {
  title: "Mean latency",
  format: Text.duration,
  series: [
    { kind: "execution", label: "execution", read: ({ execMs }) => execMs },
    { kind: "queue", label: "queue", read: ({ queueMs }) => queueMs },
    { kind: "start", label: "start", read: ({ startMs }) => startMs }
  ]
}, {
  title: "Largest instance",
  format: Text.memory,
  series: [{ kind: "memory", label: "memory", read: ({ memoryMb }) => memoryMb }]
}]

interface Deploy {
  readonly slot: number
  readonly text: string
}

/** Finds the deploys, rollbacks and canaries of the plotted hour. */
const findDeploys = (
  { minutes }: ActivitySchemas.History,
  described: Schemas.Described | undefined
): ReadonlyArray<Deploy> => {
  const end = Date.parse(minutes.at(-1)?.at ?? "") + 60_000
  return Object.entries(described?.history ?? {}).flatMap(([alias, moves]) =>
    moves.map(({ at, version }) => ({
      slot: slots - (end - Date.parse(at)) / 60_000,
      text: `${Text.clock(Date.parse(at), end)} ${alias}: ${version?.slice(0, 12) ?? "removed"}`
    }))
  ).filter(({ slot }) => slot >= 0 && slot <= slots)
}

const renderBar = ({ format, series }: Plot, minute: Minute, slot: number, top: number): Element => {
  const values = series.map(({ read }) => read(minute) ?? 0)
  const parts = series.map(({ label }, at) => `${label} ${format(values[at] ?? 0)}`)
  let y = height
  return h(
    "g",
    { class: minute.isPartial ? "partial" : undefined },
    h(
      "title",
      {},
      `${Text.clock(Date.parse(minute.at), Date.now())} ${parts.join(", ")}${minute.isPartial ? " (partial)" : ""}`
    ),
    ...series.map(({ kind }, at) => {
      const size = (values[at] ?? 0) / top * height
      y -= size
      return size > 0 &&
        h("rect", { class: kind, x: `${slot + 0.1}`, width: "0.8", y: y.toFixed(2), height: size.toFixed(2) })
    })
  )
}

const renderPlot = (plot: Plot, minutes: ReadonlyArray<Minute>, deploys: ReadonlyArray<Deploy>): Child => {
  const { format, series, title } = plot
  const top = Math.max(0, ...minutes.map((minute) => series.reduce((sum, { read }) => sum + (read(minute) ?? 0), 0)))
  const legend = series.length > 1 ? series.map(({ kind, label }) => h("span", { class: `key ${kind}` }, label)) : []
  return top > 0 && h(
    "figure",
    { key: title },
    h("figcaption", {}, h("b", {}, title), h("span", {}, `up to ${format(top)}`), ...legend),
    h(
      "svg",
      {
        viewBox: `0 0 ${slots} ${height}`,
        preserveAspectRatio: "none",
        role: "img",
        "aria-label": `${title}, last hour`
      },
      ...minutes.map((minute, at) => renderBar(plot, minute, slots - minutes.length + at, top)),
      ...deploys.map(({ slot, text }) =>
        h("path", { class: "deploy", d: `M${slot.toFixed(2)} 0V${height}` }, h("title", {}, text))
      )
    )
  )
}

const describeTime = ({ execMs, queueMs, startMs }: ActivitySchemas.Figures): Child =>
  execMs !== null && h(
    "p",
    {},
    `A recent call spends ${Text.duration(execMs)} in the function, ${Text.duration(queueMs ?? 0)} in the queue, ` +
      `and ${Text.duration(startMs ?? 0)} waiting for a start.`
  )

const statusKinds: Readonly<Record<string, string>> = { "2xx": "good", "4xx": "trouble", "5xx": "bad" }

const renderStatuses = ({ statuses }: ActivitySchemas.History): Child => {
  const counts = Object.entries<number>(statuses ?? {}).filter(([, count]) => count > 0)
  return counts.length > 0 &&
    h(
      "p",
      { class: "statuses" },
      "Recent calls by status",
      ...counts.map(([status, count]) =>
        h("span", {}, h("b", { class: statusKinds[status] }, status), `: ${Text.amount(count)}`)
      )
    )
}

const renderLastCalls = ({ lastCalls }: ActivitySchemas.History): Child =>
  lastCalls.length > 0 && h(
    "details",
    {},
    h("summary", {}, `Last ${lastCalls.length === 1 ? "call" : `${lastCalls.length} calls`}`),
    h(
      "ol",
      { class: "quiet" },
      ...lastCalls.map(({ at, ms, result, version }) =>
        h(
          "li",
          {},
          `${Text.moment(Date.parse(at), Date.now())} `,
          h("b", { class: result === "ok" ? undefined : "bad" }, result),
          ` after ${Text.duration(ms)}, version ${version.slice(0, 12)}`
        )
      )
    )
  )

export const view = (history: ActivitySchemas.History | undefined, described: Schemas.Described | undefined): Child => {
  if (history === undefined) return undefined
  const { minutes, problems } = history
  const deploys = findDeploys(history, described)
  return h(
    "div",
    { class: "history" },
    ...problems.map(({ isWarning, remedy, text }) =>
      h(
        "p",
        {},
        h("strong", { class: isWarning ? "trouble" : "bad" }, Text.sentence(text)),
        " ",
        ...withCode(remedy)
      )
    ),
    renderStatuses(history),
    describeTime(history),
    minutes.some(({ calls }) => calls > 0) && h(
      "div",
      {},
      ...plots.map((plot) => renderPlot(plot, minutes, deploys)),
      h(
        "p",
        { class: "axis" },
        h("span", {}, "an hour ago"),
        deploys.length > 0 && h("span", { class: "key deploy" }, "deploy"),
        h("span", {}, "now")
      )
    ),
    renderLastCalls(history)
  )
}
