/** Reads text files in the encodings that editors commonly use. */
import { readFileSync, statSync } from "node:fs"

const maxSmallBytes = 65_536

/** Decodes UTF-8, or UTF-16 with a BOM, and strips the BOM. Returns undefined if the bytes are invalid. */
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

/** Synchronously reads a text file of up to 64 KiB. Returns undefined if it is missing, unreadable or too large. */
export const readSync = (path: string): string | undefined => {
  try {
    const status = statSync(path)
    return status.isFile() && status.size <= maxSmallBytes ? decode(readFileSync(path)) : undefined
  } catch {
    return undefined
  }
}
