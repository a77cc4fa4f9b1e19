/** Reads and writes the frames that carry attempts and replies: between nodes, and to a database's process. */
import type * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import type { Fields } from "../../../sdk/kv/Operations.ts"
import * as Wire from "../../../sdk/kv/Wire.ts"

const maxHeadBytes = 16 * 1024

export type Send = (id: number, head: object, value?: Uint8Array) => void

/** Returns a function that takes each chunk of input. */
export const makeReader = (
  onFrame: (id: number, fields: Fields, value: Buffer) => void,
  onMalformed: () => void
): (chunk: Uint8Array) => void => {
  const decoder = new Wire.Decoder(maxHeadBytes)
  let header: ReturnType<Wire.Decoder["readHeader"]>
  return (chunk) => {
    decoder.push(Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length))
    while ((header ??= decoder.readHeader()) !== undefined) {
      if (header === "malformed") return onMalformed()
      const value = decoder.readBytes(header.size)
      if (value === undefined) return
      const { fields, id } = header
      header = undefined
      onFrame(id, fields, value)
    }
  }
}

/** Collects frames until `defer` runs its callback, and then writes them together. */
export const makeWriter = (
  write: (frames: ReadonlyArray<Wire.Frame>) => void,
  defer: (flush: () => void) => void
): Send => {
  const frames: Array<Wire.Frame> = []
  const flush = (): void => write(frames.splice(0))
  return (id, head, value = Wire.noValue) => {
    if (frames.push({ id, head: JSON.stringify(head), value }) === 1) defer(flush)
  }
}

export const sendReply = (send: Send, id: number, reply: SqlLink.Reply): void =>
  reply._tag === "Done" ? send(id, { _tag: "Done", seq: reply.seq }, reply.value) : send(id, reply)

export const toReply = (fields: Fields, value: Buffer): SqlLink.Reply =>
  fields["_tag"] === "Done" ? { _tag: "Done", seq: Number(fields["seq"]), value } : Object(fields)
