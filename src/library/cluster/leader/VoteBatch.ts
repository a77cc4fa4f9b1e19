/** Packs the lease requests or responses of many elections into one message.
 *
 *   batch = settings | name count | (length | UTF-8)* | row*
 *
 * PURE. Each row describes one election, and every number is a signed varint. A cell is stored as its difference from
 * the same cell in the previous row. The rows in a batch are similar, so each takes only about 12 bytes. Decoding never
 * throws and takes linear time. */
import type * as Voter from "../../membership/lease/Voter.ts"
import { id } from "../../swim/Member.ts"

export interface Batch<A> {
  /** Hash of the sender's voter list and lease. */
  readonly settings: number
  readonly entries: ReadonlyArray<A>
}

const wishes = ["look", "hold", "release"] as const

export const encodeAsks = ({ entries, settings }: Batch<Voter.LeaseRequest>): Uint8Array =>
  encode({
    settings,
    names: [],
    rows: entries.map((
      { at, candidate, election, fence, wish }
    ) => [election, candidate, wishes.indexOf(wish), at, fence])
  })

export const decodeAsks = (bytes: Uint8Array): Batch<Voter.LeaseRequest> | undefined => {
  const table = decode(bytes, 5)
  if (table === undefined) return undefined
  const entries: Array<Voter.LeaseRequest> = []
  for (const [election = 0, candidate = 0, index = 0, at = 0, fence = 0] of table.rows) {
    const wish = wishes[index]
    if (wish === undefined) return undefined
    entries.push({ election, candidate, wish, at, fence })
  }
  return { settings: table.settings, entries }
}

export const encodeAnswers = ({ entries, settings }: Batch<Voter.LeaseResponse>): Uint8Array => {
  const names = [...new Set(entries.flatMap(({ holder }) => holder ?? []))]
  const rows = entries.map(({ at, candidate, fence, granted, holder, left }) => {
    const name = holder === undefined ? -1 : names.indexOf(holder)
    return [candidate, at, Number(granted), fence, name, Math.ceil(left)]
  })
  return encode({ settings, names, rows })
}

export const decodeAnswers = (bytes: Uint8Array): Batch<Voter.LeaseResponse> | undefined => {
  const table = decode(bytes, 6)
  if (table === undefined) return undefined
  const entries = table.rows.map(([candidate = 0, at = 0, granted, fence = 0, name = -1, left = 0]) => {
    const holder = table.names[name]
    const answer = { candidate, at, granted: granted === 1, fence, left }
    return holder === undefined ? answer : { ...answer, holder: id(holder) }
  })
  return { settings: table.settings, entries }
}

interface Table {
  readonly settings: number
  readonly names: ReadonlyArray<string>
  readonly rows: ReadonlyArray<ReadonlyArray<number>>
}

const encoder = new TextEncoder()
const decoder = new TextDecoder()
/** The top bit of each byte indicates that another byte follows. The first byte also holds the sign. */
const more = 128
const negative = 64

const encode = ({ names, rows, settings }: Table): Uint8Array => {
  const bytes: Array<number> = []
  const write = (value: number): void => {
    let byte = Math.abs(value) % negative + (value < 0 ? negative : 0)
    for (let rest = Math.floor(Math.abs(value) / negative); rest > 0; rest = Math.floor(rest / more)) {
      bytes.push(byte + more)
      byte = rest % more
    }
    bytes.push(byte)
  }
  write(settings)
  write(names.length)
  for (const name of names) {
    const text = encoder.encode(name)
    write(text.length)
    bytes.push(...text)
  }
  rows.forEach((row, i) => row.forEach((cell, column) => write(cell - (rows[i - 1]?.[column] ?? 0))))
  return Uint8Array.from(bytes)
}

const decode = (bytes: Uint8Array, columns: number): Table | undefined => {
  let offset = 0
  /** Reads a varint, or returns NaN if the input is truncated. */
  const read = (): number => {
    const first = bytes[offset++] ?? NaN
    let value = first % negative
    for (let byte = first, scale = negative; byte >= more; scale *= more) {
      byte = bytes[offset++] ?? NaN
      value += byte % more * scale
    }
    return (first & negative) === 0 ? value : -value
  }
  const settings = read()
  const count = read()
  if (!Number.isSafeInteger(settings) || !(count >= 0)) return undefined
  const names: Array<string> = []
  while (names.length < count) {
    const length = read()
    if (!(length > 0 && offset + length <= bytes.length)) return undefined
    names.push(decoder.decode(bytes.subarray(offset, offset += length)))
  }
  const rows: Array<Array<number>> = []
  while (offset < bytes.length) {
    const above = rows.at(-1)
    const row = Array.from({ length: columns }, (_, column) => read() + (above?.[column] ?? 0))
    if (!row.every(Number.isSafeInteger)) return undefined
    rows.push(row)
  }
  return { settings, names, rows }
}
