/** Finds the first mistake in a text that should be JSON: its line and its likely cause.
 *
 * Boundary: values are read by `Schema`; the messages of `JSON.parse` name a place only sometimes. PURE. */

export interface Mistake {
  readonly line: number
  readonly cause: string
}

const space = /[ \t\n\r]*/y
const string = /"(?:[^"\\\u0000-\u001f]|\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4}))*"/y
const scalar = /(?:-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null)(?![\w.+-])/y

/** What may come next: `first` is a name or a value right after the opening bracket, where the closing one may come, too. */
type Next = "value" | "first" | "name" | "colon" | "comma"

/** The end of what `pattern` matches at `at`; -1 when it does not. */
const match = (pattern: RegExp, text: string, at: number): number => {
  pattern.lastIndex = at
  return pattern.test(text) ? pattern.lastIndex : -1
}

/** Undefined for every text that `JSON.parse` accepts. */
export const mistake = (text: string): Mistake | undefined => {
  const closing: Array<"}" | "]"> = []
  let next: Next = "value"
  let separator = 0
  let at = match(space, text, 0)
  const found = (cause: string, place = at): Mistake => ({ line: text.slice(0, place).split("\n").length, cause })
  while (next !== "comma" || closing.length > 0 || at < text.length) {
    const char = text[at]
    const close = closing.at(-1)
    const isName: boolean = close === "}" && (next === "first" || next === "name")
    if (char === undefined) return found(close === undefined ? "the file is empty" : `the closing ${close} is missing`)
    if (/^(?:#|\/[/*])/.test(text.slice(at, at + 2))) return found("JSON has no comments; remove this one")
    if (char === close && next !== "colon") {
      if (next === "value" && close === "}") return found("a value is missing after the colon", separator)
      if (next === "value" || next === "name") return found(`remove the comma before the closing ${close}`, separator)
      closing.pop()
      next = "comma"
      at++
    } else if (next === "comma" && close === undefined) return found("there is more text after the end")
    else if (next === "comma" || next === "colon") {
      if (char !== (next === "comma" ? "," : ":")) {
        return found(
          next === "comma" ? "a comma is missing before this line or entry" : "a colon is missing after the name"
        )
      }
      separator = at++
      next = next === "comma" && close === "}" ? "name" : "value"
    } else if (!isName && (char === "{" || char === "[")) {
      closing.push(char === "{" ? "}" : "]")
      next = "first"
      at++
    } else {
      const end = Math.max(match(string, text, at), isName ? -1 : match(scalar, text, at))
      if (end < 0) return found(wrong(char, isName))
      at = end
      next = isName ? "colon" : "comma"
    }
    at = match(space, text, at)
  }
  return undefined
}

const wrong = (char: string, isName: boolean): string => {
  if (char === ",") return "there is a comma too many"
  if (char === "\"") return "this text in quotes is not closed, or has a \\ that must be written as \\\\"
  return `${isName ? "the name of a setting" : "a value"} must be in double quotes`
}
