/** Exchanges frames between a node and a database's process. Those of one turn are written together. */
import type * as Net from "node:net"
import type { Fields } from "../../../sdk/kv/Operations.ts"
import * as Wire from "../../../sdk/kv/Wire.ts"

const maxHeadBytes = 16 * 1024

export class FrameSocket {
  readonly #socket: Net.Socket
  readonly #outgoing: Array<Wire.Frame> = []
  readonly #defer: (flush: () => void) => void

  /** A malformed frame or an error closes the socket. */
  constructor(
    socket: Net.Socket,
    onFrame: (id: number, fields: Fields, value: Buffer) => void,
    defer: (flush: () => void) => void
  ) {
    this.#socket = socket
    this.#defer = defer
    const decoder = new Wire.Decoder(maxHeadBytes)
    let header: ReturnType<Wire.Decoder["readHeader"]>
    socket.on("error", () => socket.destroy()).on("data", (chunk: Buffer) => {
      decoder.push(chunk)
      while ((header ??= decoder.readHeader()) !== undefined) {
        if (header === "malformed") return void socket.destroy()
        const value = decoder.readBytes(header.size)
        if (value === undefined) return
        const { fields, id } = header
        header = undefined
        onFrame(id, fields, value)
      }
    })
  }

  send(id: number, head: object, value: Uint8Array): void {
    if (this.#outgoing.push({ id, head: JSON.stringify(head), value }) === 1) this.#defer(this.#flush)
  }

  readonly #flush = (): void => Wire.write(this.#socket, this.#outgoing.splice(0))
}
