/** Formats log events for the terminal. Function output is untrusted, so control characters are never passed
 * through. PURE. */
import type * as Event from "../../platform/telemetry/logs/Event.ts"
import * as Table from "./Table.ts"

const colors: Readonly<Record<string, Table.Color>> = { error: "red", warn: "yellow", debug: "dim", trace: "dim" }

const colorCodes = /\u001b\[[0-9;]*m/g

/** Strips color codes and replaces other control characters. */
export const clean = (text: string): string => Table.clean(text.replaceAll(colorCodes, "").replaceAll("\t", "    "))

const fieldsOf = (fields: Readonly<Record<string, string>>): string =>
  Object.entries(fields).map(([key, value]) => ` ${key}=${value}`).join("")

/** Prefixes each line of an event with the time and node, and with the function name if `named` is set. */
export const render = (event: Event.Event, { named, ...style }: Table.Style & { readonly named: boolean }): string => {
  const { at, node } = event
  const time = Table.paint(`${at.slice(0, 10)} ${at.slice(11, 23)}Z`, "dim", style)
  const place = (name: string | null) => [time, clean(node), ...(named ? [clean(name ?? "-")] : [])].join(" ")
  switch (event.event) {
    case "line": {
      // Only the node's own lines have fields.
      const version = event.version === null ? {} : { version: event.version.slice(0, 12) }
      const text = event.fields === undefined ? event.text : event.text + fieldsOf({ ...version, ...event.fields })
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
