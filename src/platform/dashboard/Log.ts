/** Streams a function's logs while the page is visible, and catches up when it becomes visible again.
 *
 * Invariants: M5 (at most `maxLines` lines are kept). */
import type * as Endpoints from "../api/Endpoints.ts"
import * as Client from "./Client.ts"
import { type Element, h, remark } from "./Dom.ts"
import { changed } from "./State.ts"
import * as Text from "./Text.ts"

type Line = Endpoints.Line<"GET /system/logs">

const maxLines = 500
const retryMs = 3000

let name: string | undefined
let lines: ReadonlyArray<Line> = []
let problem: string | undefined
let reading: AbortController | undefined

const appendLines = (text: string): void => {
  const more = text.split("\n").filter((line) => line !== "").map((line) => JSON.parse(line) as Line)
  if (more.length === 0) return
  lines = [...lines, ...more].slice(-maxLines)
  changed()
}

const read = async (own: AbortController): Promise<void> => {
  const response = await Client.open("GET /system/logs", {
    query: { function: name ?? "", follow: true, tail: maxLines },
    signal: own.signal
  })
  lines = []
  problem = undefined
  changed()
  const decoder = new TextDecoder()
  let rest = ""
  for await (const chunk of response.body ?? []) {
    if (reading !== own) return
    const text = rest + decoder.decode(chunk, { stream: true })
    const end = text.lastIndexOf("\n") + 1
    rest = text.slice(end)
    appendLines(text.slice(0, end))
  }
}

const begin = (): void => {
  if (name === undefined || document.hidden) return
  const own = reading = new AbortController()
  const again = (error: unknown) => {
    if (reading !== own) return
    reading = undefined
    const status = error instanceof Client.RequestError ? error.status : 0
    problem = status === 404 ? "This function has no logs." : error instanceof Error ? error.message : undefined
    changed()
    if (status !== 404) setTimeout(() => reading === undefined && begin(), retryMs)
  }
  read(own).then(() => again(undefined), again)
}

const pause = (): void => {
  reading?.abort()
  reading = undefined
}

export const follow = (of: string): void => {
  stop()
  name = of
  begin()
}

export const stop = (): void => {
  pause()
  name = problem = undefined
  lines = []
}

export const start = (): void =>
  document.addEventListener("visibilitychange", () => document.hidden ? pause() : reading === undefined && begin())

const renderLine = (line: Line): Element =>
  h(
    "li",
    { class: line.event === "line" ? line.level : "note" },
    h("time", { datetime: line.at, title: `${line.at} on ${line.node}` }, new Date(line.at).toTimeString().slice(0, 8)),
    line.event === "line"
      ? Text.sanitize(line.text)
      : line.event === "lost"
      ? `${line.lines} log lines dropped`
      : `${line.node}: ${line.problem}`
  )

/** Takes the newest line first, because the list is drawn from the bottom. */
export const renderLines = (newest: ReadonlyArray<Line>): Element =>
  h("ol", { tabindex: "0", role: "log", "aria-label": "Log" }, ...newest.map(renderLine))

export const view = (): Element =>
  h(
    "div",
    { class: "log" },
    problem !== undefined && h("p", { class: "bad" }, problem),
    lines.length === 0
      ? remark("No logs yet. New lines will appear here.")
      : renderLines(lines.toReversed())
  )
