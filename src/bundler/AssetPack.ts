/** Packs files deterministically into content-addressed parts and an `AssetIndex`.
 *
 * A deploy uploads only the parts that the cluster lacks, so editing a file should invalidate as little data as
 * possible. Part boundaries therefore depend on nearby content and paths rather than on byte offsets, which an edit
 * would shift. The user's own text files change most often, so they are packed into the smallest parts.
 *
 * A large app is never held in memory. Its parts are read when they are uploaded, and `HashCache` remembers what was
 * learned about unchanged files. */
import { hash } from "node:crypto"
import * as AssetIndex from "../contract/AssetIndex.ts"
import { fileError } from "./Diagnostic.ts"
import { HashCache } from "./HashCache.ts"
import * as PackedFile from "./PackedFile.ts"

export type Input = PackedFile.Input
type File = PackedFile.PackedFile

export interface Recipe {
  /** The deployed path. It appears in error messages, and selects the hash cache. */
  readonly source: string
  readonly entry: string
  readonly files: ReadonlyArray<Input>
  readonly platforms?: ReadonlyArray<string> | undefined
}

export interface AssetPack {
  readonly recipe: Recipe
  /** The encoded `AssetIndex`, which is deployed in place of the bundle. */
  readonly index: Uint8Array
  /** The parts by digest. `get` throws if a file has changed since it was packed. */
  readonly parts: Pick<ReadonlyMap<string, Uint8Array>, "get" | "keys">
  /** The size of each part. */
  readonly sizes: ReadonlyMap<string, number>
  readonly listing: ReadonlyArray<{ readonly path: string; readonly bytes: number }>
  readonly files: number
  readonly bytes: number
}

/** A small file, or a section of a large one. */
interface Chunk {
  readonly file: File
  readonly start: number
  readonly size: number
  /** A pseudorandom number. Parts are split before the chunks with the highest ranks. */
  readonly rank: number
}

type Part = ReadonlyArray<Chunk>

const KiB = 1024
const minChunkBytes = 32 * KiB
const maxChunkBytes = 128 * KiB

/** Apps within both of these limits are read into memory, which is quick enough to need no cache. */
const small = { files: 2000, bytes: 32 * KiB * KiB } as const
const maxListParts = 256

const rankOf = (data: string | Uint8Array): number => hash("sha256", data, "buffer").readUInt32BE(0)

const gear = Int32Array.from({ length: 256 }, (_, byte) => rankOf(String(byte)))

/** Finds the end of the first chunk in `bytes`, using a rolling hash of the last 32 bytes. */
const chunkEnd = (bytes: Uint8Array): number => {
  for (let at = minChunkBytes, sum = 0; at < bytes.length; at++) {
    sum = (sum << 1) + (gear[bytes[at] ?? 0] ?? 0) | 0
    if (sum >>> 18 === 0) return at + 1
  }
  return bytes.length
}

/** Whether a file is binary, and the size and rank of each of its chunks. */
type Shape = readonly [isBinary: boolean, chunks: ReadonlyArray<readonly [size: number, rank: number]>]

const shapeOf = (file: File): Shape =>
  PackedFile.open(file, (read) => {
    const chunks: Array<readonly [number, number]> = []
    let isBinary = false
    for (let start = 0, previous: Uint8Array | undefined; start < file.size;) {
      const window = read(start, Math.min(maxChunkBytes, file.size - start))
      const bytes = window.subarray(0, chunkEnd(window))
      if (start === 0) isBinary = bytes.subarray(0, 8 * KiB).includes(0)
      // Identical chunks would all have the same rank, so rank a repeated chunk by its path and offset instead.
      const isRepeat = Buffer.compare(bytes, previous ?? bytes) === 0
      chunks.push([bytes.length, rankOf(isRepeat ? `${file.path}:${start}` : bytes)])
      start += bytes.length
      previous = bytes
    }
    return [isBinary, chunks]
  })

const chunksOf = (file: File, [, chunks]: Shape): Part => {
  let end = 0
  return chunks.map(([size, rank]) => ({ file, start: (end += size) - size, size, rank }))
}

const sizeOf = (items: ReadonlyArray<{ readonly size: number }>): number =>
  items.reduce((sum, { size }) => sum + size, 0)

/** Recursively splits the list at its highest-ranking chunk until every part fits in `maxBytes`. To avoid tiny parts,
 * chunks near either end are not used as split points. */
const split = (chunks: Part, maxBytes: number): ReadonlyArray<Part> => {
  const total = sizeOf(chunks)
  if (total <= maxBytes) return chunks.length === 0 ? [] : [chunks]
  let best = chunks.length >> 1
  let bestRank = -1
  let offset = 0
  chunks.forEach(({ rank, size }, at) => {
    if (rank > bestRank && Math.min(offset, total - offset) >= maxBytes / 3) [best, bestRank] = [at, rank]
    offset += size
  })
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

/** Sorts the files' chunks into groups that change at different rates. */
const group = (files: ReadonlyArray<File>, cache: HashCache): Record<"packages" | "binary" | "text", Part> => {
  const groups = { packages: new Array<Chunk>(), binary: new Array<Chunk>(), text: new Array<Chunk>() }
  for (const file of files) {
    const isPackage = /(?:^|\/)node_modules\//.test(file.path)
    const shape: Shape = isPackage && file.size > 0 && file.size <= minChunkBytes
      ? [false, [[file.size, rankOf(`${file.path}:0`)]]]
      : cache.get(file.stamp && `shape ${file.path} ${file.stamp}`, () => shapeOf(file))
    for (const chunk of chunksOf(file, shape)) groups[isPackage ? "packages" : shape[0] ? "binary" : "text"].push(chunk)
  }
  return groups
}

const partition = ({ binary, packages, text }: ReturnType<typeof group>, maxParts: number): ReadonlyArray<Part> => {
  const stable = splitWithin([packages, binary], 1024 * KiB, maxParts * 0.625)
  return [...stable, ...splitWithin([text], 256 * KiB, maxParts - stable.length)]
}

const contentOf = (part: Part): Uint8Array =>
  Buffer.concat(part.map(({ file, size, start }) => PackedFile.open(file, (read) => read(start, size))))

const digestOf = (part: Part, cache: HashCache): string =>
  cache.get(
    part.every(({ file }) => file.stamp !== undefined)
      ? part.map(({ file, size, start }) => `${start} ${size} ${file.stamp}`).join("\0")
      : undefined,
    () => hash("sha256", contentOf(part))
  )

interface Layout {
  readonly parts: ReadonlyArray<Part>
  readonly fields: Pick<AssetIndex.Stored, "files" | "listParts">
}

const withInlineList = (files: ReadonlyArray<File>, parts: ReadonlyArray<Part>): Layout => {
  const slices = new Map(files.map((file): [File, Array<[number, number, number]>] => [file, []]))
  for (const [part, chunks] of parts.entries()) {
    let offset = 0
    for (const { file, size } of chunks) {
      const last = slices.get(file)?.at(-1)
      if (last?.[0] === part) last[2] += size
      else slices.get(file)?.push([part, offset, size])
      offset += size
    }
  }
  const listed = [...slices].map(([{ executable, path }, slices]) => ({
    path,
    slices,
    ...(executable && { executable })
  }))
  return { parts, fields: { files: listed } }
}

const withListInParts = (source: string, files: ReadonlyArray<File>, parts: ReadonlyArray<Part>): Layout => {
  // Empty files have no chunks, so they come last.
  const ordered = new Set([...parts.flat().map(({ file }) => file), ...files])
  const list = PackedFile.make({ path: "", bytes: AssetIndex.encodeList([...ordered]), executable: false })
  if (list.size > AssetIndex.maxListBytes) {
    throw fileError(
      source,
      `has too many files with long paths: the file list takes ${list.size} bytes; include fewer files`
    )
  }
  const listParts = splitWithin([chunksOf(list, shapeOf(list))], maxChunkBytes, maxListParts)
  return { parts: [...listParts, ...parts], fields: { listParts: listParts.length } }
}

const prepare = (source: string, inputs: ReadonlyArray<Input>) => {
  const invalid = inputs.find(({ path }) => !AssetIndex.isPath(path))
  if (invalid !== undefined) {
    throw fileError(source, `contains ${invalid.path}, whose path is too long or includes a backslash: rename it`)
  }
  const files = inputs.map(PackedFile.make).sort((a, b) => a.path < b.path ? -1 : 1)
  const bytes = sizeOf(files)
  if (files.length > AssetIndex.maxFiles || bytes > AssetIndex.maxBytes) {
    throw fileError(
      source,
      `has ${files.length} files that total ${Math.ceil(bytes / 2 ** 20)} MiB, but a function is limited to ` +
        `${AssetIndex.maxFiles} files and ${AssetIndex.maxBytes / 2 ** 20} MiB; include fewer files`
    )
  }
  return { files: files.length <= small.files && bytes <= small.bytes ? files.map(PackedFile.load) : files, bytes }
}

export const pack = (options: Recipe): AssetPack => {
  const { entry, platforms, source } = options
  const { bytes, files } = prepare(source, options.files)
  const cache = new HashCache(source)
  const groups = group(files, cache)
  const build = ({ fields, parts }: Layout) => {
    const listed = parts.map((chunks) => ({ digest: digestOf(chunks, cache), size: sizeOf(chunks), chunks }))
    const stored = { entry, parts: listed, ...fields, ...(platforms === undefined ? {} : { platforms }) }
    return { listed, index: AssetIndex.encode(stored) }
  }
  // Prefer the inline format, which a node reads without fetching a part.
  const inline = files.length <= AssetIndex.inline.files && bytes <= AssetIndex.inline.bytes
    ? build(withInlineList(files, partition(groups, AssetIndex.inline.parts)))
    : undefined
  const fits = inline !== undefined && inline.listed.length <= AssetIndex.inline.parts &&
    inline.index.length <= AssetIndex.maxIndexBytes
  const { index, listed } = fits
    ? inline
    : build(withListInParts(source, files, partition(groups, AssetIndex.maxParts - maxListParts)))
  cache.save()
  const parts = new Map(listed.map(({ chunks, digest }) => [digest, chunks]))
  const get = (digest: string): Uint8Array | undefined => {
    const part = parts.get(digest)
    return part && contentOf(part)
  }
  return {
    recipe: options,
    index,
    parts: { get, keys: () => parts.keys() },
    sizes: new Map(listed.map(({ digest, size }) => [digest, size])),
    listing: files.map(({ path, size }) => ({ path, bytes: size })),
    files: files.length,
    bytes
  }
}

/** A pack as plain data, which refers to local files instead of holding them. */
export type Stored = Omit<AssetPack, "parts">

export const store = ({ parts: _, recipe, ...rest }: AssetPack): Stored => {
  const files = recipe.files.map((file) => "source" in file ? { path: file.path, source: file.source } : file)
  return { ...rest, recipe: { ...recipe, files } }
}

/** Reads the files only if a part has to be uploaded. */
export const restore = (stored: Stored): AssetPack => {
  let packed: AssetPack | undefined
  const get = (digest: string): Uint8Array | undefined => {
    packed ??= pack(stored.recipe)
    if (Buffer.compare(packed.index, stored.index) === 0) return packed.parts.get(digest)
    throw fileError(stored.recipe.source, "changed during the deploy: deploy again")
  }
  return { ...stored, parts: { get, keys: () => stored.sizes.keys() } }
}
