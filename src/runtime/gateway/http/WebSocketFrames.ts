/** Follows the frames that a server sends, so that the gateway can add a Close frame between two of them. */

/** Has the code 1012, "service restart". */
export const restartFrame: Uint8Array = Uint8Array.of(0x88, 2, 0x03, 0xf4)

const closeOpcode = 8

export class WebSocketFrames {
  #header: Array<number> = []
  /** The bytes that are left of the current payload. */
  #remaining = 0
  #isClosed = false

  get canClose(): boolean {
    return !this.#isClosed && this.#remaining === 0 && this.#header.length === 0
  }

  push(chunk: Uint8Array): void {
    for (let at = 0; at < chunk.length;) {
      const skipped = Math.min(this.#remaining, chunk.length - at)
      this.#remaining -= skipped
      at += skipped
      const byte = chunk[at++]
      if (byte !== undefined) this.#readHeader(byte)
    }
  }

  /** A server's frames have no mask (RFC 6455 5.1). */
  #readHeader(byte: number): void {
    this.#header.push(byte)
    const [flags = 0, length, ...extended] = this.#header
    if (length === undefined || extended.length < (length === 127 ? 8 : length === 126 ? 2 : 0)) return
    this.#remaining = length < 126 ? length : extended.reduce((sum, each) => sum * 256 + each)
    this.#isClosed ||= (flags & 0x0f) === closeOpcode
    this.#header = []
  }
}
