/** Renders tables for the terminal. Control characters become `?`, so that untrusted text cannot inject escape
 * sequences. PURE. */

export type Color = "green" | "yellow" | "red" | "cyan" | "dim" | "bold"

export type Cell = string | { readonly text: string; readonly color: Color | undefined }

export interface Style {
  readonly color: boolean
  /** Truncates lines to this many columns, if set. */
  readonly width?: number | undefined
}

const codes: Record<Color, number> = { green: 32, yellow: 33, red: 31, cyan: 36, dim: 2, bold: 1 }

export const paint = (text: string, color: Color | undefined, style: Style): string =>
  style.color && color !== undefined && text !== "" ? `\u001b[${codes[color]}m${text}\u001b[0m` : text

/** Minimum visible width of the last column. */
const minLastWidth = 8

/** Renders a header and rows. If the table is too wide, the `dispensable` columns are dropped one at a time. If it
 * still does not fit, lines are truncated. */
export const render = (
  head: ReadonlyArray<string>,
  rows: ReadonlyArray<ReadonlyArray<Cell>>,
  style: Style,
  dispensable: ReadonlyArray<string> = []
): string => {
  const lines = [head.map((title): Cell => ({ text: title, color: "dim" })), ...rows]
  const widths = head.map((_, column) => Math.max(...lines.map((line) => Array.from(textOf(line[column])).length)))
  const [first, ...others] = dispensable
  const totalWidth = widths.reduce(
    (sum, width, at) => sum + (at < widths.length - 1 ? width + 2 : Math.min(width, minLastWidth)),
    0
  )
  if (first === undefined || style.width === undefined || totalWidth <= style.width) {
    return lines.map((line) => renderLine(line, widths, style)).join("\n")
  }
  const at = head.indexOf(first)
  const without = <A>(line: ReadonlyArray<A>): ReadonlyArray<A> => line.filter((_, column) => column !== at)
  return render(without(head), rows.map(without), style, others)
}

const renderLine = (line: ReadonlyArray<Cell>, widths: ReadonlyArray<number>, style: Style): string => {
  let left = style.width ?? Number.POSITIVE_INFINITY
  let out = ""
  for (const [column, width] of widths.entries()) {
    const last = column === widths.length - 1
    const text = textOf(line[column])
    const padded = last ? text : text + " ".repeat(width - Array.from(text).length + 2)
    const shown = Array.from(padded).slice(0, Math.max(0, left)).join("")
    left -= Array.from(padded).length
    out += paint(shown, colorOf(line[column]), style)
  }
  return out.trimEnd()
}

const textOf = (cell: Cell | undefined): string =>
  clean(cell === undefined ? "" : typeof cell === "string" ? cell : cell.text)

const colorOf = (cell: Cell | undefined): Color | undefined =>
  cell === undefined || typeof cell === "string" ? undefined : cell.color

/** Word-wraps text to `width` columns. */
export const wrap = (text: string, width: number): ReadonlyArray<string> => {
  const lines = [""]
  for (const word of text.split(" ")) {
    const last = lines.at(-1) ?? ""
    if (last !== "" && last.length + 1 + word.length > width) lines.push(word)
    else lines[lines.length - 1] = last === "" ? word : `${last} ${word}`
  }
  return lines
}

export const clean = (text: string): string => text.replace(/[\u0000-\u001f\u007f-\u009f]/g, "?")
