/** The index that is stored in place of the bundle when a function has assets. PURE.
 *
 * Asset data is stored in blobs called parts. The index is a small ES module that lists the parts by SHA-256 digest and
 * describes each file as byte ranges within them. The version hash covers the index, so changing any asset produces a
 * new version.
 *
 * An index that would exceed the `inline` limits keeps its file list in the first parts instead, so that a redeploy
 * uploads only the changed section of the list.
 *
 * Because the index takes the bundle's place, the manifest needs no extra field. An index is untrusted input and
 * may be malformed, so decoding must never throw. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { Digest } from "./Manifest.ts"

export const maxPartBytes = 4 * 1024 * 1024
/** Maximum combined size of a function's files. */
export const maxBytes = 1024 * 1024 * 1024
export const maxFiles = 100_000
export const maxParts = 2048
/** Maximum size of the index itself, which is parsed entirely in memory. */
export const maxIndexBytes = 2 * 1024 * 1024
/** Maximum size of a file list that is stored in parts. */
export const maxListBytes = 32 * 1024 * 1024
/** The limits of an index that contains its file list. */
export const inline = { bytes: 256 * 1024 * 1024, files: 10_000, parts: 256 } as const
const maxPathLength = 1000

const Bytes = Schema.Finite.check(
  Schema.makeFilter((value: number) =>
    Number.isSafeInteger(value) && value >= 0 ? undefined : "expected a non-negative integer"
  )
)

/** Accepts only relative, slash-separated paths that stay inside the function's directory. */
export const isPath = (path: string): boolean =>
  path.length > 0 && path.length <= maxPathLength && !/[\0\\]/.test(path) &&
  path.split("/").every((name) => name !== "" && name !== "." && name !== ".." && name.length <= 255)

const Path = Schema.String.check(
  Schema.makeFilter((path: string) => isPath(path) ? undefined : "expected a relative path with no . or .. segments")
)

/** A byte range, as `[part index, offset, length]`. */
export const Slice = Schema.Tuple([Bytes, Bytes, Bytes])

export const File = Schema.Struct({
  path: Path,
  slices: Schema.Array(Slice),
  executable: Schema.optionalKey(Schema.Boolean)
})
export type File = typeof File.Type

const Part = Schema.Struct({ digest: Digest, size: Bytes })

export const Index = Schema.Struct({
  entry: Path,
  parts: Schema.Array(Part).check(Schema.isMaxLength(maxParts)),
  files: Schema.Array(File).check(Schema.isMaxLength(inline.files)),
  /** Platforms that the native add-ons support, such as `linux-x64-glibc`. Absent if the function runs anywhere. */
  platforms: Schema.optionalKey(Schema.Array(Schema.String).check(Schema.isMaxLength(64)))
})
export type Index = typeof Index.Type

/** An index as it is stored. It has either `files` or `listParts`. */
const Stored = Schema.Struct({
  ...Index.fields,
  files: Schema.optionalKey(Index.fields.files),
  /** How many of the first parts hold the file list. The other parts hold the files' data, in the order of the list. */
  listParts: Schema.optionalKey(Bytes)
})
export type Stored = typeof Stored.Type

export interface ListedFile {
  readonly path: string
  readonly size: number
  readonly executable: boolean
}

/** Marks an index. It is part of every index's digest, so it can never change. */
const head =
  `throw new Error("this function has files beside its code, which need a node of a later release than 0.1.0")
//# shoalFiles=`

const Json = Schema.fromJsonString(Stored)
const decodeJson = Schema.decodeUnknownResult(Json)
const encodeJson = Schema.encodeUnknownResult(Json)

export const encode = (index: Stored): Uint8Array =>
  new TextEncoder().encode(`${head}${Result.getOrThrow(encodeJson(index))}\n`)

/** Encodes a file list. It has no offsets, so a change to one file changes only that file's record. */
export const encodeList = (files: ReadonlyArray<ListedFile>): Uint8Array =>
  new TextEncoder().encode(
    files.map(({ executable, path, size }) => `${size}${executable ? "x" : " "}${path}\0`).join("")
  )

export const sizeOf = ({ slices }: File): number => slices.reduce((sum, [, , length]) => sum + length, 0)

/** Returns the parts that hold the file list. */
export const listOf = ({ listParts = 0, parts }: Stored): Index["parts"] => parts.slice(0, listParts)

/** Returns the total size of the parts that hold file data. */
export const dataBytes = ({ listParts = 0, parts }: Stored): number => total(parts.slice(listParts))

const total = (parts: Index["parts"]): number => parts.reduce((sum, { size }) => sum + size, 0)

const validateParts = (stored: Stored): string | undefined => {
  const { files, listParts, parts } = stored
  if ((files === undefined) === (listParts === undefined)) return "expected either files or listParts"
  const bytes = dataBytes(stored)
  const limit = files === undefined ? maxBytes : inline.bytes
  if (bytes > limit) return `the files total ${bytes} bytes; the limit is ${limit}`
  if (files !== undefined && parts.length > inline.parts) return `there are more than ${inline.parts} asset parts`
  if (total(listOf(stored)) > maxListBytes) return `the file list is larger than ${maxListBytes} bytes`
  return parts.some(({ size }) => size > maxPartBytes)
    ? `an asset part is larger than ${maxPartBytes} bytes`
    : undefined
}

const validateFiles = ({ entry, files, parts }: Index, limit: number): string | undefined => {
  const paths = new Set(files.map(({ path }) => path))
  if (paths.size < files.length) return "the file list contains a duplicate path"
  if (!paths.has(entry)) return "the entry point is missing from the file list"
  const directories = new Set<string>()
  let bytes = 0
  for (const { path, slices } of files) {
    for (let at = path.lastIndexOf("/"); at !== -1; at = path.lastIndexOf("/", at - 1)) {
      const directory = path.slice(0, at)
      if (directories.has(directory)) break
      if (paths.has(directory)) return `${directory} is both a file and a directory`
      directories.add(directory)
    }
    for (const [part, start, length] of slices) {
      if (start + length > (parts[part]?.size ?? -1)) return `${path} refers to data outside the uploaded asset parts`
      bytes += length
    }
  }
  return bytes > limit ? `the files total ${bytes} bytes; the limit is ${limit}` : undefined
}

const prefix = new TextEncoder().encode(head)

/** Decodes an index without reading any parts. Succeeds with undefined for an ordinary bundle, and fails with a message
 * for an invalid index. */
export const decodeStored = (bundle: Uint8Array): Result.Result<Stored | undefined, string> => {
  if (!isIndex(bundle)) return Result.succeed(undefined)
  if (bundle.length > maxIndexBytes) {
    return Result.fail(`the file list is ${bundle.length} bytes; the limit is ${maxIndexBytes}`)
  }
  const decoded = decodeJson(new TextDecoder().decode(bundle.subarray(prefix.length)))
  if (Result.isFailure(decoded)) return Result.fail(decoded.failure.message.slice(0, 400))
  const { success: stored, success: { files } } = decoded
  const problem = validateParts(stored) ?? (files && validateFiles({ ...stored, files }, inline.bytes))
  return problem === undefined ? Result.succeed(stored) : Result.fail(problem)
}

/** Completes an index with its file list. `list` holds the contents of the parts that `listOf` returns. */
export const expand = (stored: Stored, list: ReadonlyArray<Uint8Array>): Result.Result<Index, string> => {
  const { files: given, listParts = 0, ...rest } = stored
  if (given !== undefined) return Result.succeed({ ...rest, files: given })
  const decoder = new TextDecoder()
  const records = list.map((bytes) => decoder.decode(bytes, { stream: true })).join("").split("\0", maxFiles + 1)
  if (records.pop() !== "") return Result.fail(`the file list is truncated or has more than ${maxFiles} files`)
  const files: Array<File> = []
  let part = listParts
  let offset = 0
  for (const record of records) {
    const [, size, mode, path = ""] = /^(\d{1,10})([x ])(.*)$/s.exec(record) ?? []
    if (!isPath(path)) return Result.fail("expected a file size and a relative path with no . or .. segments")
    const slices: Array<typeof Slice.Type> = []
    for (let left = Number(size); left > 0;) {
      const room = stored.parts[part]?.size
      if (room === undefined) return Result.fail(`${path} refers to data outside the uploaded asset parts`)
      const length = Math.min(left, room - offset)
      slices.push([part, offset, length])
      left -= length
      offset += length
      if (offset === room) [part, offset] = [part + 1, 0]
    }
    files.push(mode === "x" ? { path, slices, executable: true } : { path, slices })
  }
  const problem = validateFiles({ ...rest, files }, maxBytes)
  return problem === undefined ? Result.succeed({ ...rest, files }) : Result.fail(problem)
}

/** Decodes an index and its file list. `read` returns the content of a part. */
export const decode = (
  bundle: Uint8Array,
  read: (digest: string) => Uint8Array | undefined = () => undefined
): Result.Result<Index | undefined, string> =>
  Result.flatMap(decodeStored(bundle), (stored): Result.Result<Index | undefined, string> =>
    stored === undefined
      ? Result.succeed(undefined)
      : expand(stored, listOf(stored).map(({ digest }) => read(digest) ?? new Uint8Array(0))))

/** Needs only a bundle's first bytes. */
export const isIndex = (bundle: Uint8Array): boolean => prefix.every((byte, i) => bundle[i] === byte)
