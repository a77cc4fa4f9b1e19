/** Events of the cluster's log as people read them. PURE.
 *
 * Boundary: functions write what they like; control characters, colours among them, never reach the terminal. */
import type * as Event from "../telemetry/logs/Event.ts"
import * as Table from "./Table.ts"

const colors: Readonly<Record<string, Table.Color>> = { error: "red", warn: "yellow", debug: "dim", trace: "dim" }

const painting = /\u001b\[[0-9;]*m/g

/** One line without anything that moves a cursor or changes a colour. */
export const clean = (text: string): string => Table.clean(text.replaceAll(painting, "").replaceAll("\t", "    "))

const fieldsOf = (fields: Readonly<Record<string, string>>): string =>
  Object.entries(fields).map(([key, value]) => ` ${key}=${value}`).join("")

/** One event, in as many lines as its text has. With `named` each line names its function. */
export const render = (event: Event.Event, { named, ...style }: Table.Style & { readonly named: boolean }): string => {
  const { at, node } = event
  const time = Table.paint(`${at.slice(0, 10)} ${at.slice(11, 23)}Z`, "dim", style)
  const place = (name: string | null) => [time, clean(node), ...(named ? [clean(name ?? "-")] : [])].join(" ")
  switch (event.event) {
    case "line": {
      const text = event.fields === undefined ? event.text : event.text + fieldsOf(event.fields)
      const level = Table.paint(event.level.padEnd(5), colors[event.level], style)
      const before = `${place(event.function)} ${level}`
      return text.replace(/\r?\n$/, "").split(/\r?\n/).map((line) => `${before} ${clean(line)}`).join("\n")
    }
    case "lost": {
      const what = event.lines === 1 ? "1 line is missing" : `${event.lines} lines are missing`
      return `${place(event.function)} ${Table.paint(what, "yellow", style)}`
    }
    case "node":
      return `${place(null)} ${Table.paint(clean(event.problem), "yellow", style)}`
  }
}
