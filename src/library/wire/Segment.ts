/** The format of a stream segment, which carries part of a stream in a datagram:
 * `kind u8 | to u32be | from u32be | seq u32be | data`. PURE. */

export const Kind = { open: 0, data: 1, end: 2, ack: 3 } as const

export interface Segment {
  readonly kind: number
  /** The receiver's ID for the stream, or 0 in an `open` segment. */
  readonly to: number
  /** The sender's ID for the stream. */
  readonly from: number
  readonly seq: number
  readonly data: Uint8Array
}

export const overhead = 13

export const encode = ({ data, from, kind, seq, to }: Segment): Uint8Array => {
  const bytes = new Uint8Array(overhead + data.length)
  const view = new DataView(bytes.buffer)
  view.setUint8(0, kind)
  view.setUint32(1, to)
  view.setUint32(5, from)
  view.setUint32(9, seq)
  bytes.set(data, overhead)
  return bytes
}

/** Returns undefined if the bytes are not a segment. */
export const decode = (bytes: Uint8Array): Segment | undefined => {
  if (bytes.length < overhead) return undefined
  const view = new DataView(bytes.buffer, bytes.byteOffset)
  const kind = view.getUint8(0)
  if (kind > Kind.ack) return undefined
  return { kind, to: view.getUint32(1), from: view.getUint32(5), seq: view.getUint32(9), data: bytes.slice(overhead) }
}
