/** Decodes the `Content-Encoding` of a response body, within a size limit. */
import { promisify } from "node:util"
import * as Zlib from "node:zlib"

type Bytes = Uint8Array<ArrayBuffer>

const decoders = new Map<string, (bytes: Bytes, options: { readonly maxOutputLength: number }) => Promise<Bytes>>([
  ["gzip", promisify(Zlib.gunzip)],
  ["x-gzip", promisify(Zlib.gunzip)],
  ["deflate", promisify(Zlib.inflate)],
  ["br", promisify(Zlib.brotliDecompress)],
  ["zstd", (bytes, options) => promisify(Zlib.zstdDecompress)(bytes, options)]
])

const isGzippedTwice = (bytes: Bytes): boolean => {
  const head = Zlib.gunzipSync(bytes.subarray(0, 2048), { finishFlush: Zlib.constants.Z_SYNC_FLUSH })
  return head[0] === 0x1f && head[1] === 0x8b
}

/** Decompresses a body, and rejects with a `RangeError` if the result exceeds `maxBytes`. Like `fetch`, returns the
 * body unchanged if the encoding is unknown. */
export const decode = async (
  bytes: Bytes,
  options: { readonly encoding: string; readonly maxBytes: number; readonly isArchive: boolean }
): Promise<Bytes> => {
  const encoding = options.encoding.trim().toLowerCase()
  const decoder = decoders.get(encoding)
  if (decoder === undefined || bytes.length === 0) return bytes
  // Many servers label a stored .tgz as gzip-encoded. Decoding it would change its digest.
  if (options.isArchive && encoding.endsWith("gzip") && !isGzippedTwice(bytes)) return bytes
  return decoder(bytes, { maxOutputLength: options.maxBytes })
}
