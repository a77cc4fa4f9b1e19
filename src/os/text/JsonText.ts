/** A JSON parser for hand-edited files. Unlike `JSON.parse`, it records the position of every field, and reports the
 * position and likely cause of a syntax error. PURE. */

export interface Mistake {
  readonly line: number
  readonly column: number
  readonly cause: string
}

export interface Value {
  /** The index in the text at which the value starts. For an object field, this is where the field's name starts. */
  readonly at: number
  /** The index after the value's last character. */
  end: number
  readonly value: unknown
  /** Present only for objects. */
  readonly fields?: Map<string, Value>
}

const strict = {
  space: /[ \t\n\r]*/y,
  name: /"(?:[^"\\\u0000-\u001f]|\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4}))*"/y,
  scalar: /(?:-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null)(?![\w.+-])/y
}

const relaxed = {
  space: /(?:\s+|\/\/.*|\/\*[^]*?\*\/)*/y,
  name:
    /(["'])(?:(?!\1)[^\\\n\r]|\\(?:\r\n|[^ux]|(?=x\p{AHex}{2}|u\p{AHex}{4}|u\{0*(?:10|\p{AHex})?\p{AHex}{1,4}\}).))*\1|[\p{IDS}$_][\p{IDC}$]*/uy,
  scalar: /(?:-?\.?\d[\w.]*(?:(?<=[eE])[+-]\d+)?|true|false|null)(?![\w.+-])/y
}

const escapes: Readonly<Record<string, string>> = { b: "\b", f: "\f", n: "\n", r: "\r", t: "\t", v: "\v" }

const unquote = (token: string): string =>
  token.slice(1, -1).replace(/\\(u\{\w+\}|u\w{4}|x\w\w|[0-3][0-7]{2}|[0-7]{1,2}|\r\n|[^])/g, (_, code: string) => {
    if (/^[ux]/.test(code)) return String.fromCodePoint(parseInt(code.replace(/[ux{}]/g, ""), 16))
    if (/^[0-7]/.test(code)) return String.fromCharCode(parseInt(code, 8))
    return escapes[code] ?? code.replace(/[\r\n\u2028\u2029]/g, "")
  })

/** Returns NaN for a malformed number. */
const parseScalar = (token: string): unknown => {
  if (/^[tfn]/.test(token)) return token === "null" ? null : token === "true"
  return (token.startsWith("-") ? -1 : 1) * Number(token.replace(/^-|_/g, "").replace(/^0([0-7]+)$/, "0o$1"))
}

const match = (pattern: RegExp, text: string, at: number): string => {
  pattern.lastIndex = at
  return pattern.exec(text)?.[0] ?? ""
}

/** Converts an index in the text to a 1-based line and column. */
export const locate = (text: string, at: number): Omit<Mistake, "cause"> => {
  const lines = text.slice(0, at).split(/\r\n|\r|\n/)
  return { line: lines.length, column: (lines.at(-1)?.length ?? 0) + 1 }
}

/** The kind of token expected next. `first` applies right after an opening bracket, where either an entry or the
 * closing bracket may follow. */
type Next = "value" | "first" | "name" | "colon" | "comma"

/** Parses JSON, keeping the values of only the outermost `depth` levels. If `lenient` is set, the parser also accepts
 * comments, trailing commas, unquoted names, and JavaScript string and number literals. Duplicate fields are an error
 * in that mode. */
export const parse = (text: string, { depth = 64, lenient = false } = {}): Value | Mistake => {
  const syntax = lenient ? relaxed : strict
  const closing: Array<"}" | "]"> = []
  const open: Array<Value> = []
  let field = { name: "", at: 0 }
  let next: Next = "value"
  let separator = 0
  let at = match(syntax.space, text, 0).length
  const fail = (cause: string, offset = at): Mistake => ({ ...locate(text, offset), cause })
  const add = (value: unknown, isObject = false): void => {
    if (closing.length >= depth) return
    const parent = open[closing.length - 1]
    const node = {
      at: parent?.fields === undefined ? at : field.at,
      end: at,
      value,
      ...(isObject ? { fields: new Map() } : {})
    }
    open[closing.length] = node
    if (Array.isArray(parent?.value)) parent.value.push(value)
    if (parent?.fields === undefined) return
    parent.fields.set(field.name, node)
    // Plain assignment would treat `__proto__` specially.
    Object.defineProperty(parent.value, field.name, { value, enumerable: true, writable: true, configurable: true })
  }
  while (next !== "comma" || closing.length > 0 || at < text.length) {
    const char = text[at]
    const close = closing.at(-1)
    const isName: boolean = close === "}" && (next === "first" || next === "name")
    if (char === undefined) return fail(close === undefined ? "the file is empty" : `the closing ${close} is missing`)
    if (/^(?:#|\/[/*])/.test(text.slice(at, at + 2))) {
      return fail(
        lenient ? "write comments as // ... or /* ... */" : "JSON does not allow comments; remove this comment"
      )
    }
    if (char === close && next !== "colon") {
      if (next === "value" && close === "}") return fail("expected a value after the colon", separator)
      const isAfterComma = next === "value" || next === "name"
      if (isAfterComma && !lenient) return fail(`remove the comma before the closing ${close}`, separator)
      closing.pop()
      next = "comma"
      at++
    } else if (next === "comma" || next === "colon") {
      if (close === undefined) return fail("unexpected text after the end of the document")
      if (next === "comma" && char !== ",") return fail("missing comma before this line or entry")
      if (next === "colon" && char !== ":") return fail("expected a colon after the property name")
      separator = at++
      next = next === "comma" && close === "}" ? "name" : "value"
    } else if (!isName && (char === "{" || char === "[")) {
      add(char === "{" ? {} : [], char === "{")
      closing.push(char === "{" ? "}" : "]")
      next = "first"
      at++
    } else {
      const isQuoted = char === "\"" || (lenient && char === "'")
      const token: string = match(isName || isQuoted ? syntax.name : syntax.scalar, text, at)
      const value: unknown = isQuoted ? unquote(token) : isName ? token : parseScalar(token)
      if (token === "" || Number.isNaN(value)) return fail(explain(isQuoted ? "\"" : char, isName))
      if (isName) field = { name: String(value), at }
      else add(value)
      const isDuplicate = isName && open[closing.length - 1]?.fields?.has(field.name) === true
      if (isDuplicate && lenient) return fail(`duplicate field "${field.name}"`)
      at += token.length
      next = isName ? "colon" : "comma"
    }
    const finished = next === "comma" ? open[closing.length] : undefined
    if (finished !== undefined) finished.end = at
    at += match(syntax.space, text, at).length
  }
  return open[0] ?? { at: 0, end: 0, value: undefined }
}

/** Finds the first syntax error. Returns undefined exactly when `JSON.parse` accepts the text. */
export const mistake = (text: string): Mistake | undefined => {
  const result = parse(text, { depth: 0 })
  return "cause" in result ? result : undefined
}

const explain = (char: string, isName: boolean): string => {
  if (char === ",") return "unexpected comma"
  if (char === "\"") return "unterminated string or unescaped backslash (write \\ as \\\\)"
  return `${isName ? "a property name" : "a value"} must be in double quotes`
}
