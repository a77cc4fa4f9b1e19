/** A request's headers as one piece of HTTP/1.1 text, which travels from the gateway to the app without being taken
 * apart. Each header is a line break followed by `name: value`. Names are lowercase, and neither names nor values
 * contain line breaks. PURE. */

export type HeaderBlock = string
export type Pair = [name: string, value: string]

const clean = (text: string): string => text.replace(/[\r\n]/g, " ")

/** Formats a header that a parser has already checked for line breaks. Use `fromPairs` for any other. */
export const line = (name: string, value: string): HeaderBlock => `\r\n${name}: ${value}`

/** Replaces line breaks with spaces, so that no name or value can add a header. */
export const fromPairs = (pairs: ReadonlyArray<Readonly<Pair>>): HeaderBlock =>
  pairs.reduce((block, [name, value]) => block + line(clean(name), clean(value)), "")

export const toPairs = (block: HeaderBlock): Array<Pair> =>
  block.split("\r\n").slice(1).map((text) => {
    const colon = text.indexOf(": ")
    return [text.slice(0, colon), text.slice(colon + 2)]
  })

/** Whether text from another node is a well-formed block. */
export const isValid = (text: string): boolean => /^(?:\r\n[^\r\n:]+: [^\r\n]*)*$/.test(text)

/** Whether there are more than `limit` headers. */
export const exceeds = (block: HeaderBlock, limit: number): boolean =>
  block.length > limit * line("a", "").length && block.split("\r\n").length - 1 > limit

const endOf = (block: HeaderBlock, start: number): number => {
  const end = block.indexOf("\r", start + 1)
  return end === -1 ? block.length : end
}

/** Returns the first value of a header. */
export const get = (block: HeaderBlock, name: string): string | undefined => {
  const start = block.indexOf(line(name, ""))
  return start === -1 ? undefined : block.slice(start + name.length + 4, endOf(block, start))
}

export const remove = (block: HeaderBlock, name: string): HeaderBlock => {
  const start = block.indexOf(line(name, ""))
  return start === -1 ? block : block.slice(0, start) + remove(block.slice(endOf(block, start)), name)
}

export const set = (block: HeaderBlock, name: string, value: string): HeaderBlock =>
  remove(block, name) + line(name, clean(value))
