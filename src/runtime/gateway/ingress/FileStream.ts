/** Streams part of a file to a client. A single buffer is reused, because allocating a buffer per chunk costs more than
 * reading the file. Invariants: M5 (a download holds one chunk, however slowly its client reads). */
import type { FileHandle } from "node:fs/promises"
import type { Writable } from "node:stream"

const chunkBytes = 256 * 1024

export interface Options {
  readonly start: number
  readonly length: number
  /** How long the client may take to accept a chunk. The download as a whole has no deadline. */
  readonly stallMs: number
}

/** Resolves to true once the whole range is sent. Otherwise, destroys the response. Never rejects. */
export const send = async (file: FileHandle, response: Writable, options: Options): Promise<boolean> => {
  const buffer = Buffer.allocUnsafeSlow(Math.min(chunkBytes, options.length))
  const stalled = setTimeout(() => response.destroy(), options.stallMs)
  let onClose = (): void => {}
  // A write's callback may never run if the connection closes.
  response.once("close", () => onClose())
  let sent = 0
  while (sent < options.length) {
    const size = await file.read(buffer, 0, Math.min(buffer.length, options.length - sent), options.start + sent)
      .then(({ bytesRead }) => bytesRead, () => 0)
    if (size === 0 || response.destroyed) break
    const isFlushed = await new Promise<boolean>((resolve) => {
      onClose = () => resolve(false)
      response.write(buffer.subarray(0, size), (error) => resolve(!error))
    })
    if (!isFlushed) break
    sent += size
    stalled.refresh()
  }
  clearTimeout(stalled)
  if (sent < options.length) response.destroy()
  else response.end()
  return sent === options.length
}
