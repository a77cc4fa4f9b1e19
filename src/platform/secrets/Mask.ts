/** Hides secret values in text. This catches accidental logging, but not code that disguises a value on purpose. */
import { minMaskedLength } from "./SecretValue.ts"

const placeholder = "[secret]"
/** Parts of a secret, such as one line of a private key, are masked only if they are at least this long. */
const minFragment = 8
/** Text of at least this length may have been truncated in the middle of a value. */
const minTruncated = 400

/** Lists the forms in which a value commonly appears in logs. */
export const formsOf = (value: string): ReadonlyArray<string> => {
  if (value.length < minMaskedLength) return []
  const password = /^\w[\w+.-]*:\/\/[^:/@]*:([^/]+)@/.exec(value)?.[1] ?? ""
  const fragments = [password, ...value.split("\n").map((line) => line.trim())].filter(({ length }) =>
    length >= minFragment
  )
  const escaped = [value, ...fragments].flatMap((text) => {
    const json = JSON.stringify(text).slice(1, -1)
    // `console.log` prints nested strings in single quotes.
    const inspected = json.replaceAll("\\\"", "\"")
    return [text, json, inspected, inspected.replaceAll("'", "\\'")]
  })
  const base64 = btoa(String.fromCharCode(...new TextEncoder().encode(value))).replace(/=+$/, "")
  const inForm = new URLSearchParams({ "": value }).toString().slice(1)
  return [...new Set([...escaped, encodeURIComponent(value), encodeURI(value), inForm, base64])]
}

/** Returns the index at which `form` starts if the text was truncated partway through it, or -1 otherwise. */
const findTruncated = (text: string, form: string): number => {
  const end = text.endsWith("…") ? text.length - 1 : text.length
  const start = form.slice(0, minMaskedLength)
  let at = text.indexOf(start, end - form.length + 1)
  while (at !== -1 && !form.startsWith(text.slice(at, end))) at = text.indexOf(start, at + 1)
  return at
}

type Range = readonly [start: number, end: number]

const findAll = (text: string, form: string): ReadonlyArray<Range> => {
  const ranges: Array<Range> = []
  for (let at = text.indexOf(form); at !== -1; at = text.indexOf(form, at + form.length)) {
    ranges.push([at, at + form.length])
  }
  return ranges
}

const escapedCharacter = /%[0-7][\da-f]|%[c-f][\da-f](?:%[89ab][\da-f]){1,3}/gi
const utf8 = new TextDecoder("utf-8", { ignoreBOM: true })

export interface Decoded {
  readonly text: string
  /** Maps each index to one of the original text. */
  readonly offsets: ReadonlyArray<number>
}

/** Decodes any percent escapes. Clients differ in the characters that they escape, so no list of forms has them all. */
export const decodeEscapes = (text: string): Decoded | undefined => {
  if (!text.includes("%")) return undefined
  const offsets: Array<number> = []
  let position = 0
  const decoded = text.replace(escapedCharacter, (match: string, at: number) => {
    const character = utf8.decode(Uint8Array.from(match.slice(1).split("%"), (hex) => Number.parseInt(hex, 16)))
    while (position < at + character.length) offsets.push(position++)
    position = at + match.length
    return character
  })
  if (position === 0) return undefined
  while (position < text.length) offsets.push(position++)
  return { text: decoded, offsets }
}

/** Masks every occurrence of `forms`. Overlapping matches are merged, so that masking one secret cannot leave part of
 * another visible. An occurrence in `decoded` masks the part of the text that it came from. */
export const apply = (text: string, forms: Iterable<string>, decoded?: Decoded): string => {
  const ranges: Array<Range> = []
  const toOriginal = (index: number): number => decoded?.offsets[index] ?? text.length
  for (const form of forms) {
    for (const range of findAll(text, form)) ranges.push(range)
    for (const [start, end] of findAll(decoded?.text ?? "", form)) ranges.push([toOriginal(start), toOriginal(end)])
    const truncated = text.length < minTruncated ? -1 : findTruncated(text, form)
    if (truncated !== -1) ranges.push([truncated, text.length])
  }
  let masked = ""
  let position = 0
  for (const [start, end] of ranges.sort(([a], [b]) => a - b)) {
    if (start >= position) masked += text.slice(position, start) + placeholder
    position = Math.max(position, end)
  }
  return masked + text.slice(position)
}
