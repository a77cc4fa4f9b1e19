/** Formats a node's log as logfmt. Functions can log any text, so control characters are escaped before they reach a
 * terminal. */
import * as Logger from "effect/Logger"

const control = /[\p{Cc}\u2028\u2029]/gu
const value = /=("(?:[^"\\]|\\.)*"|[^ ]*)/gs

/** Escapes control characters. Logfmt only interprets escapes inside quotes, so the affected values are also quoted. */
const escape = (line: string): string =>
  line.search(control) === -1 ? line : line
    .replace(value, (field, text: string) =>
      text.startsWith("\"") || text.search(control) === -1 ? field : `=${JSON.stringify(text)}`)
    .replace(control, (character) =>
      `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`)

export const logfmt: Logger.Logger<unknown, string> = Logger.map(Logger.formatLogFmt, escape)
