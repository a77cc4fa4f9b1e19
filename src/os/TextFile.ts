/** Text as editors save it.
 *
 * Boundary: encodings that a file marks or that are UTF-8; what the text means is up to the reader. */
import { readFileSync, statSync } from "node:fs"

const maxSmallBytes = 65_536

/** UTF-8, or UTF-16 with its mark; the mark itself is left out. Nothing for any other encoding. */
export const decode = (bytes: Uint8Array): string | undefined => {
  const [first, second] = bytes
  const encoding = first === 0xff && second === 0xfe
    ? "utf-16le"
    : first === 0xfe && second === 0xff
    ? "utf-16be"
    : "utf-8"
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    return undefined
  }
}

/** The text of a small file, at once; nothing when there is none that can be read. */
export const readNow = (path: string): string | undefined => {
  try {
    const status = statSync(path)
    return status.isFile() && status.size <= maxSmallBytes ? decode(readFileSync(path)) : undefined
  } catch {
    return undefined
  }
}
