/** Looks up bundle positions in a source map in a single pass. A fully decoded map would use too much of the
 * function's memory. PURE. */

/** Line and column are 1-based. */
export interface Position {
  readonly line: number
  readonly column: number
}

export interface Source extends Position {
  /** An index into the map's `sources`. */
  readonly source: number
}

const digits = new Uint8Array(128).fill(255)
const base64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
for (let value = 0; value < base64.length; value++) digits[base64.charCodeAt(value)] = value

const comma = 0x2c
const semicolon = 0x3b

/** Returns the source of each position, or undefined if it is unmapped. Expects version 3 mappings. */
export const find = (mappings: string, places: ReadonlyArray<Position>): ReadonlyArray<Source | undefined> => {
  const found = places.map((): Source | undefined => undefined)
  const last = places.reduce((line, place) => Math.max(line, place.line), 0)
  // The fields are column, source, source line, source column and name. Only the column resets on each line.
  const fields = [0, 0, 0, 0, 0]
  let field = 0
  let value = 0
  let shift = 0
  let line = 1
  let here = places.some((place) => place.line === 1)
  for (let at = 0; at <= mappings.length && line <= last; at++) {
    const code = at === mappings.length ? semicolon : mappings.charCodeAt(at)
    if (code !== comma && code !== semicolon) {
      const digit = digits[code] ?? 255
      if (digit === 255) return found
      value += (digit & 31) * 2 ** shift
      shift += 5
      if (digit >= 32) continue
      fields[field] = (fields[field] ?? 0) + (value % 2 === 1 ? -(value - 1) / 2 : value / 2)
      field = Math.min(field + 1, 4)
      value = shift = 0
      continue
    }
    if (here && field > 0) applySegment(fields, field, { line, places, found })
    field = value = shift = 0
    if (code === comma) continue
    line++
    fields[0] = 0
    here = places.some((place) => place.line === line)
  }
  return found
}

/** Records a segment as the source of each position at or after its column. Later segments on the line overwrite the
 * result. */
const applySegment = (
  [start = 0, source = 0, line = 0, column = 0]: ReadonlyArray<number>,
  length: number,
  among: { readonly line: number; readonly places: ReadonlyArray<Position>; readonly found: Array<Source | undefined> }
): void => {
  for (const [index, place] of among.places.entries()) {
    if (place.line !== among.line || place.column - 1 < start) continue
    among.found[index] = length < 4 ? undefined : { source, line: line + 1, column: column + 1 }
  }
}
