/** Reads text files in the encodings that editors commonly use, and replaces them safely. */
import { getBOMEncoding } from "@exodus/bytes/encoding-lite.js"
import { randomUUID } from "node:crypto"
import * as Fs from "node:fs"

const maxSmallBytes = 65_536

const decoderFor = (bytes: Uint8Array, { fatal = true } = {}): InstanceType<typeof TextDecoder> =>
  new TextDecoder(getBOMEncoding(bytes) ?? "utf-8", { fatal })

/** Decodes UTF-8, or UTF-16 with a BOM, and strips the BOM. Returns undefined if the bytes are invalid. */
export const decode = (bytes: Uint8Array): string | undefined => {
  try {
    return decoderFor(bytes).decode(bytes)
  } catch {
    return undefined
  }
}

/** Like `decode`, but replaces invalid bytes with U+FFFD. Use it to search a file, and never to read a value from it. */
export const decodeLossy = (bytes: Uint8Array): string => decoderFor(bytes, { fatal: false }).decode(bytes)

/** Decodes a regular file of any size, in pieces. Throws if its bytes are invalid. */
export function* readChunks(path: string): Generator<string> {
  if (!Fs.statSync(path).isFile()) throw new Error("it is not a regular file")
  const descriptor = Fs.openSync(path, "r")
  const bytes = Buffer.alloc(maxSmallBytes)
  try {
    let size = Fs.readSync(descriptor, bytes)
    const decoder = decoderFor(bytes)
    for (; size > 0; size = Fs.readSync(descriptor, bytes)) {
      yield decoder.decode(bytes.subarray(0, size), { stream: true })
    }
    decoder.decode()
  } finally {
    Fs.closeSync(descriptor)
  }
}

/** Synchronously reads a text file of up to 64 KiB. Returns undefined if it is missing, unreadable or too large. */
export const readSync = (path: string): string | undefined => {
  try {
    const status = Fs.statSync(path)
    return status.isFile() && status.size <= maxSmallBytes ? decode(Fs.readFileSync(path)) : undefined
  } catch {
    return undefined
  }
}

/** Replaces a file's text in one step, so that a full disk leaves it as it was. A symbolic link and the mode are kept. */
export const replaceSync = (path: string, text: string): void => {
  const mode = Fs.statSync(path, { throwIfNoEntry: false })?.mode
  const target = mode === undefined ? path : Fs.realpathSync(path)
  const temporary = `${target}.${randomUUID()}`
  if (mode !== undefined) Fs.accessSync(target, Fs.constants.W_OK)
  try {
    Fs.writeFileSync(temporary, text, { flag: "wx", mode, flush: true })
    if (mode !== undefined) Fs.chmodSync(temporary, mode)
    Fs.renameSync(temporary, target)
  } finally {
    Fs.rmSync(temporary, { force: true })
  }
}
