/** Encodes a leadership claim as `fence u64 | resigned u8 | boot ID u48`. PURE.
 *
 * Gossip compares two values byte by byte and keeps the higher one, so the encoding must preserve the order of
 * claims. */
import * as Fence from "../../membership/lease/Fence.ts"
import type { BootId } from "../../swim/Member.ts"

export interface Claim {
  readonly fence: number
  /** Identifies the process that made the claim. */
  readonly bootId: BootId
  readonly resigned: boolean
}

const bytesOf = 15

export const toBytes = (self: Claim): Uint8Array => {
  const bytes = new Uint8Array(bytesOf)
  const view = new DataView(bytes.buffer)
  view.setBigUint64(0, BigInt(self.fence))
  view.setUint8(8, Number(self.resigned))
  view.setUint16(9, Math.floor(self.bootId / 2 ** 32))
  view.setUint32(11, self.bootId % 2 ** 32)
  return bytes
}

/** Returns undefined for invalid input. */
export const fromBytes = (bytes: Uint8Array): Claim | undefined => {
  if (bytes.length !== bytesOf) return undefined
  const view = new DataView(bytes.buffer, bytes.byteOffset)
  const fence = Number(view.getBigUint64(0))
  const resigned = view.getUint8(8)
  if (!Fence.isValid(fence) || resigned > 1) return undefined
  return { fence, resigned: resigned === 1, bootId: view.getUint16(9) * 2 ** 32 + view.getUint32(11) }
}

/** Whether `a` replaces `b`; undefined is lower than any claim. */
export const isHigher = (a: Claim | undefined, b: Claim | undefined): boolean => {
  if (a === undefined) return false
  if (b === undefined || a.fence !== b.fence) return b === undefined || a.fence > b.fence
  return a.resigned === b.resigned ? a.bootId > b.bootId : a.resigned
}
