/** Formats a node's log as logfmt. Functions can log any text, so control characters are escaped before they reach a
 * terminal. */
import * as Logger from "effect/Logger"

const control = /[\p{Cc}\u2028\u2029]/gu
const value = /=("(?:[^"\\]|\\.)*"|[^ ]*)/gs

/** Escapes control characters. Logfmt only interprets escapes inside quotes, so the affected values are also quoted. */
const escape = (line: string): string =>
  line.search(control) === -1 ? line : line
    .replace(
      value,
      (field, text: string) => text.startsWith("\"") || text.search(control) === -1 ? field : `=${JSON.stringify(text)}`
    )
    .replace(control, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`)

const field = /(?<=^| )([^ =]+)=(?:"(?:[^"\\]|\\.)*"|[^ ]*)/gs
const reservedKeys: ReadonlySet<string> = new Set(["timestamp", "level", "fiber", "message"])

/** Renames the annotations that repeat one of the logger's own keys, because a parser would keep only the last value. */
const reserveKeys = (line: string): string => {
  const seen = new Set<string>()
  return line.replace(field, (whole, key: string) => {
    if (seen.has(key)) return `field.${whole}`
    if (reservedKeys.has(key)) seen.add(key)
    return whole
  })
}

export const logfmt: Logger.Logger<unknown, string> = Logger.map(
  Logger.formatLogFmt,
  (line) => escape(reserveKeys(line))
)
