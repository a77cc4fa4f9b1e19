/** Encodes the bytes that a commit changes, and the values that hold them.
 *
 *   patch   = (page u32 | offset u16 | length u16 | bytes)*
 *   segment = packed(header length u32 | header as JSON | patch)
 *   packed  = 0 | bytes, or a Zstandard frame */
import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib"
import { type Header, pageBytes } from "../../../sdk/sql/Format.ts"

const rangeBytes = 8
/** Compressing less than this costs more than storing it. */
const minPackedBytes = 2048
const fast = { params: { [constants.ZSTD_c_compressionLevel]: 1 } }

export const pack = (bytes: Uint8Array): Buffer =>
  bytes.length < minPackedBytes ? Buffer.concat([Uint8Array.of(0), bytes]) : zstdCompressSync(bytes, fast)

export const unpack = (bytes: Buffer): Buffer => bytes[0] === 0 ? bytes.subarray(1) : zstdDecompressSync(bytes)

const toWords = (page: Buffer): Int32Array => new Int32Array(page.buffer, page.byteOffset, pageBytes / 4)

/** Returns the ranges in which `next` differs. Both pages must be aligned to four bytes. */
export const diff = (number: number, previous: Buffer, next: Buffer): Buffer => {
  const before = toWords(previous)
  const after = toWords(next)
  const ranges: Array<Buffer> = []
  for (let start = 0; start < after.length; start++) {
    if (before[start] === after[start]) continue

    // A gap that is no longer than a range's header is cheaper to include.
    let end = start + 1
    for (let at = end; at < after.length && at <= end + rangeBytes / 4; at++) if (before[at] !== after[at]) end = at + 1

    const header = Buffer.allocUnsafe(rangeBytes)
    header.writeUInt32BE(number)
    header.writeUInt16BE(4 * start, 4)
    header.writeUInt16BE(4 * (end - start), 6)
    ranges.push(header, next.subarray(4 * start, 4 * end))
    start = end
  }
  return Buffer.concat(ranges)
}

/** Sets the bytes of a patch in the pages that `pageOf` returns. */
export const apply = (patch: Buffer, pageOf: (number: number) => Buffer): void => {
  for (let at = 0; at < patch.length;) {
    const end = at + rangeBytes + patch.readUInt16BE(at + 6)
    patch.copy(pageOf(patch.readUInt32BE(at)), patch.readUInt16BE(at + 4), at + rangeBytes, end)
    at = end
  }
}

export interface Segment extends Header {
  readonly patch: Buffer
}

export const encode = (header: Header, patches: ReadonlyArray<Buffer>): Buffer => {
  const json = Buffer.from(JSON.stringify(header))
  const length = Buffer.allocUnsafe(4)
  length.writeUInt32BE(json.length)
  return pack(Buffer.concat([length, json, ...patches]))
}

export const decode = (value: Buffer): Segment => {
  const bytes = unpack(value)
  const end = 4 + bytes.readUInt32BE()
  const header: Header = JSON.parse(bytes.toString("utf8", 4, end))
  return { ...header, patch: bytes.subarray(end) }
}
