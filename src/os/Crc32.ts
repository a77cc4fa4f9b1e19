/** The CRC-32 checksum. `node:zlib` loads on first use, because a member without a store may never need it. */
import process from "node:process"

export const of = (bytes: Uint8Array): number => process.getBuiltinModule("node:zlib").crc32(bytes)
