/** Packs files deterministically into content-addressed parts and an `AssetIndex`.
 *
 * A deploy uploads only the parts that the cluster lacks, so editing a file should invalidate as little data as
 * possible. Part boundaries therefore depend on nearby content and paths rather than on byte offsets, which an edit
 * would shift. The user's own text files change most often, so they are packed into the smallest parts. */
import { hash } from "node:crypto"
import * as AssetIndex from "../functions/AssetIndex.ts"
import { fileError } from "./Diagnostic.ts"
import type { File } from "./FileTree.ts"

export interface AssetPack {
  /** The encoded `AssetIndex`, which is deployed in place of the bundle. */
  readonly index: Uint8Array
  readonly parts: ReadonlyMap<string, Uint8Array>
  readonly files: number
  readonly bytes: number
}

/** A small file, or a section of a large one. */
interface Chunk {
  readonly file: File
  readonly bytes: Uint8Array
  /** A pseudorandom number. Parts are split before the chunks with the highest ranks. */
  readonly rank: number
}

type Part = ReadonlyArray<Chunk>

const KiB = 1024
const minChunkBytes = 32 * KiB
const maxChunkBytes = 128 * KiB

const rankOf = (data: string | Uint8Array): number => hash("sha256", data, "buffer").readUInt32BE(0)

const gear = Int32Array.from({ length: 256 }, (_, byte) => rankOf(String(byte)))

/** Finds the end of the chunk that begins at `start`, using a rolling hash of the last 32 bytes. */
const chunkEnd = (bytes: Uint8Array, start: number): number => {
  const end = Math.min(bytes.length, start + maxChunkBytes)
  for (let at = start + minChunkBytes, sum = 0; at < end; at++) {
    sum = (sum << 1) + (gear[bytes[at] ?? 0] ?? 0) | 0
    if (sum >>> 18 === 0) return at + 1
  }
  return end
}

const chunksOf = (file: File): ReadonlyArray<Chunk> => {
  const chunks: Array<Chunk> = []
  for (let start = 0; start < file.bytes.length;) {
    const bytes = file.bytes.subarray(start, chunkEnd(file.bytes, start))
    // Identical chunks would all have the same rank, so rank a repeated chunk by its path and offset instead.
    const isRepeat = start > 0 && Buffer.compare(bytes, chunks.at(-1)?.bytes ?? bytes) === 0
    chunks.push({ file, bytes, rank: rankOf(start === 0 || isRepeat ? `${file.path}:${start}` : bytes) })
    start += bytes.length
  }
  return chunks
}

const sizeOf = (items: ReadonlyArray<{ readonly bytes: Uint8Array }>): number =>
  items.reduce((sum, { bytes }) => sum + bytes.length, 0)

/** Recursively splits the list at its highest-ranking chunk until every part fits in `maxBytes`. To avoid tiny parts,
 * chunks near either end are not used as split points. */
const split = (chunks: Part, maxBytes: number): ReadonlyArray<Part> => {
  const total = sizeOf(chunks)
  if (total <= maxBytes) return chunks.length === 0 ? [] : [chunks]
  let [best, bestRank, offset] = [chunks.length >> 1, -1, 0]
  for (const [at, { bytes, rank }] of chunks.entries()) {
    if (rank > bestRank && Math.min(offset, total - offset) >= maxBytes / 3) [best, bestRank] = [at, rank]
    offset += bytes.length
  }
  return [...split(chunks.slice(0, best), maxBytes), ...split(chunks.slice(best), maxBytes)]
}

/** Splits each group into parts of at most `maxBytes`. If that yields more than `maxParts` parts, doubles the size
 * limit and tries again. */
const splitWithin = (groups: ReadonlyArray<Part>, maxBytes: number, maxParts: number): ReadonlyArray<Part> => {
  const parts = groups.flatMap((chunks) => split(chunks, maxBytes))
  return parts.length <= maxParts || maxBytes >= AssetIndex.maxPartBytes
    ? parts
    : splitWithin(groups, maxBytes * 2, maxParts)
}

const groupOf = ({ bytes, path }: File): "package" | "binary" | "text" =>
  /(?:^|\/)node_modules\//.test(path) ? "package" : bytes.subarray(0, 8 * KiB).includes(0) ? "binary" : "text"

const partition = (files: ReadonlyArray<File>): ReadonlyArray<Part> => {
  const chunksIn = (group: string): Part => files.filter((file) => groupOf(file) === group).flatMap(chunksOf)
  const stable = splitWithin([chunksIn("package"), chunksIn("binary")], 1024 * KiB, AssetIndex.maxParts * 0.625)
  return [...stable, ...splitWithin([chunksIn("text")], 256 * KiB, AssetIndex.maxParts - stable.length)]
}

export const pack = (options: {
  /** The deployed path, for error messages. */
  readonly source: string
  readonly entry: string
  readonly files: ReadonlyArray<File>
  readonly platforms?: ReadonlyArray<string> | undefined
}): AssetPack => {
  const { entry, platforms, source } = options
  const files = options.files.toSorted((a, b) => a.path < b.path ? -1 : 1)
  const invalid = files.find(({ path }) => !AssetIndex.isPath(path))
  if (invalid !== undefined) {
    throw fileError(source, `contains ${invalid.path}, whose path is too long or includes a backslash: rename it`)
  }
  const slices = new Map(files.map((file): [File, Array<[number, number, number]>] => [file, []]))
  const parts = new Map<string, Uint8Array>()
  const listed = partition(files).map((chunks, part) => {
    let offset = 0
    for (const { bytes, file } of chunks) {
      const last = slices.get(file)?.at(-1)
      if (last?.[0] === part) last[2] += bytes.length
      else slices.get(file)?.push([part, offset, bytes.length])
      offset += bytes.length
    }
    const bytes = Buffer.concat(chunks.map((chunk) => chunk.bytes))
    const digest = hash("sha256", bytes)
    parts.set(digest, bytes)
    return { digest, size: bytes.length }
  })
  const index = AssetIndex.encode({
    entry,
    parts: listed,
    files: files.map((file) => ({
      path: file.path,
      slices: slices.get(file) ?? [],
      ...(file.executable ? { executable: true } : {})
    })),
    ...(platforms === undefined ? {} : { platforms })
  })
  if (index.length > AssetIndex.maxIndexBytes) {
    throw fileError(
      source,
      `has too many files with long paths: the file index (${index.length} bytes) exceeds the size limit; include fewer files`
    )
  }
  return { index, parts, files: files.length, bytes: sizeOf(files) }
}
