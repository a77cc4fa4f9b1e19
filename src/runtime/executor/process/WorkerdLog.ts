/** Reads workerd's structured log. It reports uncaught exceptions only in verbose mode, among its own diagnostics. */
import type * as Control from "../channel/Control.ts"

type Line = readonly [level: Control.Line["level"], text: string]

const uncaught = /^uncaught exception; source = (.*?); (?:stack|exception) = /
/** A V8 flag of Shoal's turns this cache off, and an alarm that was set again is only rescheduled. */
const expected = /per-isolate bootstrap compile cache|SQLite alarm (?:handler canceled|overdue, running)/
/** The asset router rethrows the Worker's exceptions. */
const rethrown = /^[^\n]*\n[^\n]*\(router-worker\.mjs:/

const fieldsOf = (text: string): Readonly<Record<string, unknown>> => {
  try {
    return Object(JSON.parse(text))
  } catch {
    return {}
  }
}

/** Returns undefined for a line that means nothing to users. Plain text gets the level `fallback`. */
export const parse = (text: string, fallback: Line[0]): Line | undefined => {
  const { level, message, source } = fieldsOf(text)
  if (typeof message !== "string") return [fallback, text]
  const own = level === "log" || level === "info" ? "info" : level === "debug" || level === "warn" ? level : "error"
  if (source === undefined) return [own, message]
  if (uncaught.test(message)) return rethrown.test(message) ? undefined : ["error", message.replace(uncaught, "$1 ")]
  // The native stack is only a list of addresses.
  return own === "info" || expected.test(message) ? undefined : [own, message.replace(/\nstack: [^;\n]*/g, "")]
}
