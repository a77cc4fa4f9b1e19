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

/** Masks every occurrence of `forms`. Overlapping matches are merged, so that masking one secret cannot leave part of
 * another visible. */
export const apply = (text: string, forms: Iterable<string>): string => {
  const ranges: Array<readonly [start: number, end: number]> = []
  for (const form of forms) {
    for (let at = text.indexOf(form); at !== -1; at = text.indexOf(form, at + form.length)) {
      ranges.push([at, at + form.length])
    }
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
