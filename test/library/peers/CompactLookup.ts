/** Encodes a route lookup as releases before 0.6.0 do. */
export const encode = (request: number, { live, version }: { readonly version: string; readonly live: number }) => {
  const bytes = Buffer.alloc(11 + version.length)
  const length = bytes.length - 2
  bytes.set([length & 0x7f | 0x80, length >> 7, 1])
  bytes.writeUInt32LE(request, 3)
  bytes.writeUInt32LE(live, 7)
  bytes.write(version, 11)
  return Uint8Array.from(bytes)
}
