/** Packs each version hash from 64 hex digits into 32 bytes, which halves the encoded size of a routing table. PURE. */
const digits = "0123456789abcdef"
/** Bytes per digest. */
export const size = 32

/** Maps character codes to hex values, or to -1 for other characters. */
const values = new Int8Array(128).fill(-1)
for (let value = 0; value < digits.length; value++) values[digits.charCodeAt(value)] = value

const codes = Uint8Array.from(digits, (digit) => digit.charCodeAt(0))

/** Writes a digest at offset `at`. Returns false if the text is not a digest, in which case `bytes` may have been
 * partly overwritten. */
export const write = (text: string, bytes: Uint8Array, at: number): boolean => {
  if (text.length !== 2 * size) return false
  let seen = 0
  for (let i = 0; i < size; i++) {
    const value = (values[text.charCodeAt(2 * i)] ?? -1) << 4 | (values[text.charCodeAt(2 * i + 1)] ?? -1)
    seen |= value
    bytes[at + i] = value
  }
  return seen >= 0
}

/** Decodes digests to hex, ignoring trailing bytes. */
export const read = (bytes: Uint8Array): Array<string> => {
  const texts: Array<string> = []
  const text = Array.from({ length: 2 * size }, () => 0)
  for (let from = 0; from + size <= bytes.length; from += size) {
    for (let i = 0; i < size; i++) {
      const byte = bytes[from + i] ?? 0
      text[2 * i] = codes[byte >>> 4] ?? 0
      text[2 * i + 1] = codes[byte & 15] ?? 0
    }
    texts.push(String.fromCharCode(...text))
  }
  return texts
}
