/** A file to pack, whose content is either in memory or read from disk on demand. */
import * as Fs from "node:fs"
import { fileError } from "./Diagnostic.ts"

/** `path` is slash-separated and relative to the root of the pack. `source` is the local file to read. */
export type Input =
  | { readonly path: string; readonly bytes: Uint8Array; readonly executable: boolean }
  | { readonly path: string; readonly source: string; readonly stats?: Fs.Stats | undefined }

export interface PackedFile {
  readonly path: string
  readonly size: number
  readonly executable: boolean
  readonly content: Uint8Array | { readonly source: string; readonly version: string }
  /** Changes whenever the content does. Absent if the file's metadata cannot be relied on for that. */
  readonly stamp?: string | undefined
}

/** Some file systems store times in steps of two seconds, so a newer file could change again unnoticed. */
const settleMs = 2000

const versionOf = ({ ctimeMs, ino, mtimeMs, size }: Fs.Stats): string => `${ino} ${size} ${mtimeMs} ${ctimeMs}`

const attempt = <A>(source: string, run: () => A): A => {
  try {
    return run()
  } catch (cause) {
    throw fileError(source, `cannot be read: ${cause instanceof Error ? cause.message : String(cause)}`)
  }
}

export const make = (input: Input): PackedFile => {
  const { path } = input
  if ("bytes" in input) return { path, size: input.bytes.length, executable: input.executable, content: input.bytes }
  const { source, stats = attempt(source, () => Fs.statSync(source)) } = input
  const version = versionOf(stats)
  const stamp = performance.timeOrigin + performance.now() - stats.ctimeMs > settleMs
    ? `${version} ${source}`
    : undefined
  return { path, size: stats.size, executable: (stats.mode & 0o111) !== 0, content: { source, version }, stamp }
}

/** Reads a file into memory. */
export const load = (file: PackedFile): PackedFile => {
  const { content, executable, path } = file
  return "source" in content
    ? make({ path, executable, bytes: attempt(content.source, () => Fs.readFileSync(content.source)) })
    : file
}

/** Passes `use` a function that reads a section of the file. Throws if the file has changed since `make`. */
export const open = <A>({ content }: PackedFile, use: (read: (start: number, size: number) => Uint8Array) => A): A => {
  if (!("source" in content)) return use((start, size) => content.subarray(start, start + size))
  const { source, version } = content
  const descriptor = attempt(source, () => Fs.openSync(source, "r"))
  try {
    const result = use((start, size) => {
      const bytes = Buffer.allocUnsafe(size)
      if (attempt(source, () => Fs.readSync(descriptor, bytes, 0, size, start)) === size) return bytes
      throw changed(source)
    })
    if (versionOf(Fs.fstatSync(descriptor)) === version) return result
    throw changed(source)
  } finally {
    Fs.closeSync(descriptor)
  }
}

const changed = (source: string): Error =>
  fileError(
    source,
    `changed during the deploy: deploy again, or exclude it with "files": ["!PATTERN"] in function.json`
  )
