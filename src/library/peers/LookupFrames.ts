/** Decodes the compact route lookups that releases before 0.6.0 send between binary RPC frames. Those releases accept
 * an ordinary response. PURE.
 *
 *   length 2 | 1 | request u32 | live u32 | version
 *
 * The length is always a two-byte varint, and the next byte distinguishes these frames from regular ones. */

/** The RPC that these frames encode. */
export const tag = "ClusterQuery"

/** The byte after the length prefix. */
export const kind = 1

const headBytes = 3
const text = new TextDecoder()

export class RequestFrame {
  readonly request: number
  readonly payload: { readonly version: string; readonly live: number }

  constructor(request: number, payload: RequestFrame["payload"]) {
    this.request = request
    this.payload = payload
  }
}

/** Decodes the frame between two offsets. Returns undefined if it is malformed. */
export const decode = (bytes: Uint8Array, from: number, to: number): RequestFrame | undefined => {
  const at = from + headBytes
  if (at + 8 > to) return undefined
  const numbers = new DataView(bytes.buffer, bytes.byteOffset + at, 8)
  const version = text.decode(bytes.subarray(at + 8, to))
  return new RequestFrame(numbers.getUint32(0, true), { version, live: numbers.getUint32(4, true) })
}
