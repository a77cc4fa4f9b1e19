/** Reads a release package from an `npm pack` archive or a directory.
 *
 * Archives are untrusted. To bound memory use, an archive is decompressed as a stream and rejected as soon as it
 * exceeds a limit. */
import * as Effect from "effect/Effect"
import * as Tar from "effect/encoding/Tar"
import * as Schema from "effect/Schema"
import * as SemVer from "effect/SemVer"
import * as SemVerRange from "effect/SemVerRange"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import process from "node:process"
import { pipeline } from "node:stream"
import * as Zlib from "node:zlib"
import * as SystemError from "../../../os/SystemError.ts"
import { SourceError } from "../ReleaseSource.ts"

/** A typical release is about 1 MB packed and 4 MB unpacked. */
export const maxArchive = 64 * 1024 * 1024
const maxUnpacked = maxArchive
export const maxManifest = 1024 * 1024
const maxFiles = 20_000

export interface File {
  /** A POSIX path relative to the package root. */
  readonly path: string
  readonly bytes: Uint8Array
}

export interface Package {
  readonly version: string
  /** The path to the `shoal` executable, relative to the package root. */
  readonly entry: string
  readonly files: ReadonlyArray<File>
}

export const malformed = (message: string): SourceError => new SourceError({ reason: "malformed", message })

const toMb = (bytes: number): number => bytes / 1024 / 1024

export const tooLarge = (name: string): SourceError =>
  malformed(
    `${name} is too large: releases are limited to ${toMb(maxArchive)} MB, packed or unpacked, ` +
      `and ${maxFiles} files. ` +
      "Replace it with the output of `npm pack`"
  )

const Manifest = Schema.fromJsonString(Schema.Struct({
  version: Schema.String,
  bin: Schema.Struct({ shoal: Schema.String }),
  engines: Schema.optionalKey(Schema.Struct({ node: Schema.optionalKey(Schema.String) }))
}))

interface PackageInfo {
  readonly version: string
  readonly entry: string
  /** The range of supported Node versions. */
  readonly node: string
}

/** Parses a package.json. Returns undefined if it does not describe a Shoal release. */
export const describe = (manifest: Uint8Array): PackageInfo | undefined => {
  const found = Schema.decodeExit(Manifest)(Buffer.from(manifest).toString("utf8"))
  if (found._tag === "Failure") return undefined
  const { bin, engines, version } = found.value
  return { version, entry: Path.posix.normalize(bin.shoal), node: engines?.node ?? "*" }
}

/** Whether the running Node version satisfies `range`. An invalid range is ignored. */
const supportsThisNode = (range: string): boolean => {
  const asked = SemVerRange.parse(range)
  return asked._tag === "Failure" || SemVerRange.matches(asked.success, SemVer.parseUnsafe(process.versions.node), {
    includePrerelease: true
  })
}

/** Computes a `sha256:` digest off the main thread, so that the node stays responsive. */
export const digestOf = (bytes: Uint8Array<ArrayBuffer>): Effect.Effect<string> =>
  Effect.map(
    Effect.promise(() => crypto.subtle.digest("SHA-256", bytes)),
    (hash) => `sha256:${Buffer.from(hash).toString("hex")}`
  )

/** Computes a directory's digest from its file paths and contents, so that identical copies have the same digest. */
export const digestOfFiles = (files: ReadonlyArray<File>): Effect.Effect<string> =>
  Effect.gen(function*() {
    const sorted = files.toSorted((a, b) => a.path < b.path ? -1 : 1)
    const lines: Array<string> = []
    for (const { bytes, path } of sorted) lines.push(`${yield* digestOf(new Uint8Array(bytes))} ${path}\n`)
    return yield* digestOf(new TextEncoder().encode(lines.join("")))
  })

const isInside = (path: string): boolean =>
  path !== "" && !path.includes("\0") && !path.includes("\\") &&
  !path.split("/").some((part) => part === ".." || part === "")

/** Validates the package, using the directory of the topmost package.json as its root. */
const packageOf = (files: ReadonlyArray<File>, name: string): Effect.Effect<Package, SourceError> => {
  const depth = (path: string) => path.split("/").length
  const [manifest] = files.filter(({ path }) => Path.posix.basename(path) === "package.json")
    .toSorted((a, b) => depth(a.path) - depth(b.path))
  const described = manifest === undefined ? undefined : describe(manifest.bytes)
  if (manifest === undefined || described === undefined) {
    return Effect.fail(malformed(`${name} is not a Shoal release: create one with \`npm pack\``))
  }
  const root = manifest.path.slice(0, -"package.json".length)
  const own = files.filter(({ path }) => path.startsWith(root))
    .map(({ bytes, path }) => ({ bytes, path: path.slice(root.length) }))
  const outside = own.find(({ path }) => !isInside(path))
  if (outside !== undefined) {
    return Effect.fail(
      malformed(
        `${name} contains a path outside the package directory, ${JSON.stringify(outside.path)}: ` +
          "do not use this archive"
      )
    )
  }
  if (!own.some(({ path }) => path === described.entry)) {
    return Effect.fail(
      malformed(`${name} is missing its entry point, ${described.entry}: build the package before packing it`)
    )
  }
  return supportsThisNode(described.node) ? Effect.succeed({ ...described, files: own }) : Effect.fail(
    new SourceError({
      reason: "unsupported",
      message:
        `${name} requires Node ${described.node}, but this machine runs ${process.versions.node}: upgrade Node first`
    })
  )
}

type Chunks = () => Iterable<Uint8Array> | AsyncIterable<Uint8Array>

const incomplete = (name: string): SourceError =>
  malformed(`${name} is truncated or is not a .tgz archive: copy it again`)

/** Decompresses an archive. The size limit applies to all decompressed bytes, including tar headers and padding. */
const gunzip = (chunks: Chunks, name: string): Stream.Stream<Uint8Array, SourceError> =>
  Stream.suspend(() => {
    let size = 0
    // The callback can ignore errors, because iterating over `output` throws them.
    const output: AsyncIterable<Uint8Array> = pipeline(chunks(), Zlib.createGunzip({ chunkSize: 65_536 }), () => {})
    return Stream.tap(
      Stream.fromAsyncIterable(output, () => incomplete(name)),
      (part) => (size += part.length) > maxUnpacked ? Effect.fail(tooLarge(name)) : Effect.void
    )
  })

/** Reads the files in an archive. If `keep` returns false for a file, the file is listed without its contents. */
const readArchive = Effect.fnUntraced(function*(
  chunks: Chunks,
  name: string,
  keep: (header: Tar.Header) => boolean
): Effect.fn.Return<Package, SourceError> {
  const files: Array<File> = []
  let count = 0
  let size = 0
  yield* gunzip(chunks, name).pipe(
    Stream.pipeThroughChannel(Tar.decode<SourceError>()),
    Stream.runForEach(({ body, header }): Effect.Effect<void, SourceError | Tar.TarError> => {
      size += header.size
      if (++count > maxFiles || size > maxUnpacked) return Effect.fail(tooLarge(name))
      if (header.type === "Directory") return Effect.void
      if (header.type !== "File") {
        return Effect.fail(
          malformed(`${name} contains a link, ${JSON.stringify(header.path)}: recreate the archive with \`npm pack\``)
        )
      }
      const bytes = new Uint8Array(keep(header) ? header.size : 0)
      files.push({ path: header.path.replace(/^(?:\.\/)+/, ""), bytes })
      let offset = 0
      return bytes.length === 0 ? Effect.void : Stream.runForEach(body, (part) =>
        Effect.sync(() => {
          bytes.set(part, offset)
          offset += part.length
        }))
    }),
    Effect.mapError((error) => error._tag === "TarError" ? incomplete(name) : error)
  )
  return yield* packageOf(files, name)
})

/** Extracts an `npm pack` archive. `name` identifies it in errors. */
export const unpack = (archive: Uint8Array, name: string): Effect.Effect<Package, SourceError> =>
  readArchive(() => [archive], name, () => true)

/** Validates an archive and returns its version. Only package.json files are kept in memory. */
export const versionOf = (chunks: Chunks, name: string): Effect.Effect<string, SourceError> =>
  Effect.map(
    readArchive(chunks, name, ({ path, size }) => Path.posix.basename(path) === "package.json" && size <= maxManifest),
    ({ version }) => version
  )

/** Reads a directory recursively. Skips `node_modules` because the CLI bundles its dependencies. */
const filesIn = async (folder: string): Promise<ReadonlyArray<File>> => {
  const files: Array<File> = []
  let size = 0
  const walk = async (inside: string): Promise<void> => {
    for (const entry of await Fs.readdir(Path.join(folder, inside), { withFileTypes: true })) {
      const path = Path.posix.join(inside, entry.name)
      if (entry.name === "node_modules" || entry.name === ".git") continue
      const found = await Fs.stat(Path.join(folder, path))
      if (found.isDirectory()) await walk(path)
      else if (found.isFile()) {
        size += found.size
        if (size > maxUnpacked || files.length >= maxFiles) throw new RangeError("the package is too large")
        files.push({ path, bytes: await Fs.readFile(Path.join(folder, path)) })
      }
    }
  }
  await walk("")
  return files
}

/** Reads an extracted or installed package. */
export const readDirectory = (folder: string): Effect.Effect<Package, SourceError> =>
  Effect.tryPromise({
    try: () => filesIn(folder),
    catch: (cause) =>
      malformed(
        cause instanceof RangeError
          ? `${folder} exceeds the limit of ${toMb(maxUnpacked)} MB or ${maxFiles} files: ` +
            `specify a directory that contains only the package`
          : `${folder} could not be read: ${SystemError.messageOf(cause)}`
      )
  }).pipe(Effect.flatMap((files) => packageOf(files, folder)))
