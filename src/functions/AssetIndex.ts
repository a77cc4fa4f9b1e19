/** The index that is stored in place of the bundle when a function has assets. PURE.
 *
 * Asset data is stored in blobs called parts. The index is a small ES module that lists the parts by SHA-256 digest and
 * describes each file as byte ranges within them. The version hash covers the index, so changing any asset produces a
 * new version.
 *
 * Because the index takes the bundle's place, the manifest needs no extra field, and 0.1.0 nodes can store these
 * versions intact. If a 0.1.0 node tries to run the index, the module throws an explanatory error. An index is
 * untrusted input and may be malformed, so decoding must never throw. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { Digest } from "./Manifest.ts"

export const maxPartBytes = 4 * 1024 * 1024
/** Maximum combined size of a function's parts. */
export const maxBytes = 256 * 1024 * 1024
export const maxFiles = 10_000
export const maxParts = 256
/** Maximum size of the index itself, which is parsed entirely in memory. */
export const maxIndexBytes = 2 * 1024 * 1024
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

export const Index = Schema.Struct({
  entry: Path,
  parts: Schema.Array(Schema.Struct({ digest: Digest, size: Bytes })).check(Schema.isMaxLength(maxParts)),
  files: Schema.Array(File).check(Schema.isMaxLength(maxFiles)),
  /** Platforms that the native add-ons support, such as `linux-x64-glibc`. Absent if the function runs anywhere. */
  platforms: Schema.optionalKey(Schema.Array(Schema.String).check(Schema.isMaxLength(64)))
})
export type Index = typeof Index.Type

const head =
  `throw new Error("this function has files beside its code, which need a node of a later release than 0.1.0")
//# shoalFiles=`

const Json = Schema.fromJsonString(Index)
const decodeJson = Schema.decodeUnknownResult(Json)
const encodeJson = Schema.encodeUnknownResult(Json)

export const encode = (index: Index): Uint8Array =>
  new TextEncoder().encode(`${head}${Result.getOrThrow(encodeJson(index))}\n`)

/** Checks the constraints that span several fields. */
const validate = ({ entry, files, parts }: Index): string | undefined => {
  const paths = new Set(files.map(({ path }) => path))
  if (paths.size < files.length) return "the file list contains a duplicate path"
  if (!paths.has(entry)) return "the entry point is missing from the file list"
  const total = parts.reduce((sum, { size }) => sum + size, 0)
  if (total > maxBytes) return `the files total ${total} bytes; the limit is ${maxBytes}`
  if (parts.some(({ size }) => size > maxPartBytes)) return `an asset part is larger than ${maxPartBytes} bytes`
  let bytes = 0
  for (const { path, slices } of files) {
    for (let at = path.indexOf("/"); at !== -1; at = path.indexOf("/", at + 1)) {
      if (paths.has(path.slice(0, at))) return `${path.slice(0, at)} is both a file and a directory`
    }
    for (const [part, start, length] of slices) {
      if (start + length > (parts[part]?.size ?? -1)) return `${path} refers to data outside the uploaded asset parts`
      bytes += length
    }
  }
  return bytes > maxBytes ? `the files total ${bytes} bytes; the limit is ${maxBytes}` : undefined
}

const prefix = new TextEncoder().encode(head)

/** Succeeds with undefined for an ordinary bundle, and fails with a message for an invalid index. */
export const decode = (bundle: Uint8Array): Result.Result<Index | undefined, string> => {
  if (bundle.length < prefix.length || prefix.some((byte, i) => bundle[i] !== byte)) return Result.succeed(undefined)
  if (bundle.length > maxIndexBytes) {
    return Result.fail(`the file list is ${bundle.length} bytes; the limit is ${maxIndexBytes}`)
  }
  const index = decodeJson(new TextDecoder().decode(bundle.subarray(prefix.length)))
  if (Result.isFailure(index)) return Result.fail(index.failure.message.slice(0, 400))
  const problem = validate(index.success)
  return problem === undefined ? Result.succeed(index.success) : Result.fail(problem)
}
