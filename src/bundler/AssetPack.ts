/** Packs a function's assets deterministically into content-addressed parts and an `AssetIndex`.
 *
 * Packages are stored in separate parts, so they are not uploaded again when only the function's code changes. */
import { createHash } from "node:crypto"
import * as Path from "node:path"
import * as AssetIndex from "../functions/AssetIndex.ts"
import type { File } from "./AssetCollector.ts"
import { fileError } from "./Diagnostic.ts"

export interface AssetPack {
  /** The encoded `AssetIndex`, which is deployed in place of the bundle. */
  readonly index: Uint8Array
  readonly parts: ReadonlyMap<string, Uint8Array>
  readonly files: number
  readonly bytes: number
}

const digestOf = (bytes: Uint8Array): string => createHash("sha256").update(bytes).digest("hex")

class Parts {
  readonly all = new Map<string, Uint8Array>()
  readonly list: Array<{ readonly digest: string; readonly size: number }> = []
  private open: Array<Uint8Array> = []
  private size = 0

  add(bytes: Uint8Array): ReadonlyArray<readonly [number, number, number]> {
    const slices: Array<readonly [number, number, number]> = []
    for (let at = 0; at < bytes.length;) {
      if (this.size === AssetIndex.maxPartBytes) this.close()
      const piece = bytes.subarray(at, at + AssetIndex.maxPartBytes - this.size)
      slices.push([this.list.length, this.size, piece.length])
      this.open.push(piece)
      this.size += piece.length
      at += piece.length
    }
    return slices
  }

  close(): void {
    if (this.size === 0) return
    const bytes = Buffer.concat(this.open)
    const digest = digestOf(bytes)
    this.all.set(digest, bytes)
    this.list.push({ digest, size: bytes.length })
    this.open = []
    this.size = 0
  }
}

/** Returns the entry's directory within the pack, nested deeply enough that paths such as `../shared/page.html` stay
 * inside the pack. */
const entryPrefix = (entryFolder: string, files: ReadonlyArray<File>): string => {
  const depth = Math.max(...files.map(({ path }) => path.split("/").filter((name) => name === "..").length))
  return depth === 0 ? "" : entryFolder.split(Path.sep).filter((name) => name !== "").slice(-depth).join("/")
}

export const pack = (options: {
  readonly entryFolder: string
  readonly entry: File
  readonly files: ReadonlyArray<File>
  readonly platforms: ReadonlyArray<string> | undefined
}): AssetPack => {
  const { entry, entryFolder, platforms } = options
  const files = [entry, ...options.files]
  const folder = entryPrefix(entryFolder, files)
  const place = ({ path }: File): string => Path.posix.join(folder, path)
  const parts = new Parts()
  const listed: Array<AssetIndex.File> = []
  const isPackage = ({ path }: File): boolean => path.startsWith("node_modules/")
  for (const group of [files.filter((file) => !isPackage(file)), files.filter(isPackage)]) {
    for (const file of [...group].sort((a, b) => a.path < b.path ? -1 : 1)) {
      const slices = parts.add(file.bytes)
      listed.push({ path: place(file), slices, ...(file.executable ? { executable: true } : {}) })
    }
    parts.close()
  }
  const index = AssetIndex.encode({
    entry: place(entry),
    parts: parts.list,
    files: listed,
    ...(platforms === undefined ? {} : { platforms })
  })
  if (index.length > AssetIndex.maxIndexBytes) {
    throw fileError(
      entryFolder,
      `has too many files with long paths: the file index (${index.length} bytes) exceeds the size limit; include fewer files`
    )
  }
  return {
    index,
    parts: parts.all,
    files: files.length,
    bytes: files.reduce((sum, { bytes }) => sum + bytes.length, 0)
  }
}
