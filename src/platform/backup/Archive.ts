/** The backup file format: a tar archive that is written and read as a stream.
 *
 *     shoal-backup.json                 format version and creation time
 *     secrets/SHA256                    an encrypted secret or private key
 *     tokens/SHA256                     an access token's hash and permissions
 *     volumes/NAME/record/SHA256        a volume's paths and its latest snapshot
 *     volumes/NAME/blobs/SHA256         a blob of that snapshot
 *     kv/COPY/SHA256                    a part of a copy of a key-value namespace (see `KvBackup`)
 *     kv/record/SHA256                  a namespace's name, and which copy before it is complete
 *     functions/NAME/record/SHA256      versions, environments, aliases and history
 *     functions/NAME/files/SHA256       an asset part (stored before the first bundle that uses it)
 *     functions/NAME/bundles/SHA256     the code of a version
 *     end.json                          the number of entries in these directories
 *
 * Each entry is named after its checksum, so the reader can detect corruption. `end.json` records the number of
 * entries, so the reader can also detect truncation. A function's directory contains all of its code and assets, except
 * for the parts that an earlier function has. Only one entry is held in memory at a time. */
import * as Digest from "effect/crypto/Digest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Tar from "effect/encoding/Tar"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as AssetIndex from "../../contract/AssetIndex.ts"
import * as Manifest from "../../contract/Manifest.ts"
import * as Sha256 from "../../os/Sha256.ts"
import * as BufferGarbage from "../../os/v8/BufferGarbage.ts"
import { SavedFunction, SavedNamespace, SavedVolume } from "../api/BackupSchemas.ts"
import * as SecretSchemas from "../secrets/SecretSchemas.ts"
import * as Archives from "../stored/Archives.ts"
import { TokenRecord } from "../tokens/TokenRecord.ts"

const format = 4
const headerPath = "shoal-backup.json"
const endPath = "end.json"
/** The maximum combined number of secrets, private keys and tokens. */
const maxCredentials = 40_000
const entryPath = /^functions\/([a-z0-9-]{1,63})\/(record|files|bundles)\/([0-9a-f]{64})$/

const kvPath = /^kv\/(record|\d{1,9})\/([0-9a-f]{64})$/
const volumePath = /^volumes\/([a-z0-9-]{1,63})\/(record|blobs)\/([0-9a-f]{64})$/

const FormatJson = Schema.fromJsonString(Schema.Struct({ format: Schema.Int }))
const HeaderJson = Schema.fromJsonString(
  Schema.Struct({
    format: Schema.Literals(Archives.formats),
    createdAt: Schema.DateTimeUtcFromString,
    functions: Schema.Int
  })
)
const RecordJson = Schema.fromJsonString(SavedFunction)
const VolumeJson = Schema.fromJsonString(SavedVolume)
const NamespaceJson = Schema.fromJsonString(SavedNamespace)
const SecretJson = Schema.fromJsonString(SecretSchemas.Saved)
const TokenJson = Schema.fromJsonString(TokenRecord)
const EndJson = Schema.fromJsonString(Schema.Struct({ entries: Schema.Int }))

/** The archive cannot be used, and reading it again will not help. `message` is worded to follow the file name, as
 * in "is truncated". */
export class ArchiveError extends Schema.TaggedError<ArchiveError>()("ArchiveError", {
  reason: Schema.Literals(["not-a-backup", "newer-format", "truncated", "corrupt"]),
  message: Schema.String
}) {}

const notABackup = (): ArchiveError => new ArchiveError({ reason: "not-a-backup", message: "is not a Shoal backup" })
const truncated = (): ArchiveError => new ArchiveError({ reason: "truncated", message: "is truncated" })
const corrupt = (detail: string): ArchiveError =>
  new ArchiveError({ reason: "corrupt", message: `is corrupt: ${detail}` })

export interface Blob {
  readonly kind: "files" | "bundles"
  readonly digest: string
  readonly bytes: Uint8Array
}

const checksum = (bytes: Uint8Array): Effect.Effect<string, never, Digest.Digest> =>
  Effect.flatMap(Digest.Digest, (digests) => digests.digestHex(Digest.sha256, bytes))

const toJson = <A>(schema: Schema.Codec<A, string>, value: A): Uint8Array =>
  new TextEncoder().encode(Result.getOrThrow(Schema.encodeResult(schema)(value)))

/** Decodes a JSON entry. The validation error is discarded because it could contain a secret. */
const fromJson = <A>(
  schema: Schema.Codec<A, string>,
  bytes: Uint8Array,
  path: string
): Effect.Effect<A, ArchiveError> =>
  Effect.mapError(Schema.decodeEffect(schema)(new TextDecoder().decode(bytes)), () => corrupt(`${path} is malformed`))

const partsOf = (bundle: Uint8Array): AssetIndex.Stored["parts"] =>
  Result.getOrUndefined(AssetIndex.decodeStored(bundle))?.parts ?? []

export type KvItem =
  | { readonly _tag: "KvPart"; readonly copy: number; readonly bytes: Uint8Array }
  | { readonly _tag: "Namespace"; readonly saved: SavedNamespace }

export interface Contents<E> {
  readonly createdAt: DateTime.Utc
  readonly functions: ReadonlyArray<SavedFunction>
  readonly secrets?: ReadonlyArray<SecretSchemas.Saved> | undefined
  readonly tokens?: ReadonlyArray<TokenRecord> | undefined
  /** Each volume's record is followed by its blobs. */
  readonly volumes?: ReadonlyArray<readonly [SavedVolume, Stream.Stream<Omit<Blob, "kind">, E>]>
  readonly kv?: Stream.Stream<KvItem, E> | undefined
  /** Loads a bundle or an asset part. If it is not found, it is left out of the archive, and `read` later reports the
   * affected versions as missing. */
  readonly load: (digest: string) => Effect.Effect<Option.Option<Uint8Array>, E>
}

/** Skips the parts in `files`, and adds the others to it. */
const blobsOf = <E>(saved: SavedFunction, load: Contents<E>["load"], files: Set<string>): Stream.Stream<Blob, E> => {
  const seen = { files, bundles: new Set<string>() }
  const once = (kind: Blob["kind"], digest: string): Stream.Stream<Blob, E> => {
    if (seen[kind].has(digest)) return Stream.empty
    seen[kind].add(digest)
    return Stream.fromIterableEffect(
      Effect.map(load(digest), (found) => Option.toArray(found).map((bytes) => ({ kind, digest, bytes })))
    )
  }
  return Stream.fromIterable(saved.function.versions).pipe(
    Stream.flatMap(({ bundle }) => once("bundles", bundle)),
    Stream.flatMap((bundle) =>
      Stream.fromIterable(partsOf(bundle.bytes)).pipe(
        Stream.flatMap((part) => once("files", part.digest)),
        Stream.concat(Stream.succeed(bundle))
      )
    )
  )
}

/** Encodes a backup. Blobs are loaded only as fast as the output is consumed. */
export const write = <E>(
  { createdAt, functions, kv, load, secrets = [], tokens = [], volumes = [] }: Contents<E>
): Stream.Stream<Uint8Array, E | Tar.TarError> =>
  Stream.suspend(() => {
    let entries = secrets.length + tokens.length
    const written = new Set<string>()
    const file = (path: string, bytes: Uint8Array): Tar.Entry =>
      Tar.file(path, bytes, { mode: 0o600, mtime: DateTime.toDateUtc(createdAt) })
    const directory = <A>(name: string, schema: Schema.Codec<A, string>, items: ReadonlyArray<A>) =>
      Stream.mapEffect(Stream.fromIterable(items), (item) => {
        const bytes = toJson(schema, item)
        return Effect.map(checksum(bytes), (digest) => file(`${name}/${digest}`, bytes))
      })
    const body = Stream.flatMap(Stream.fromIterable(functions), (saved) => {
      const record = toJson(RecordJson, saved)
      return Stream.fromEffect(checksum(record)).pipe(
        Stream.map((digest) => ({ kind: "record", digest, bytes: record })),
        Stream.concat(blobsOf(saved, load, written)),
        Stream.map(({ bytes, digest, kind }) => {
          entries++
          return file(`functions/${saved.function.name}/${kind}/${digest}`, bytes)
        })
      )
    })
    const data = Stream.flatMap(Stream.fromIterable(volumes), ([saved, blobs]) =>
      Stream.concat(
        directory(`volumes/${saved.name}/record`, VolumeJson, [saved]),
        Stream.map(blobs, ({ bytes, digest }) => file(`volumes/${saved.name}/blobs/${digest}`, bytes))
      )).pipe(Stream.tap(() => Effect.sync(() => entries++)))
    const keys = Stream.flatMap(kv ?? Stream.empty, (item) => {
      entries++
      if (item._tag === "Namespace") return directory("kv/record", NamespaceJson, [item.saved])
      BufferGarbage.addLean(item.bytes.length)
      return Stream.succeed(file(`kv/${item.copy}/${Sha256.hex(item.bytes)}`, item.bytes))
    })
    const header = { format, createdAt, functions: functions.length } as const
    return Stream.succeed(file(headerPath, toJson(HeaderJson, header)))
      .pipe(
        Stream.concat(directory("secrets", SecretJson, secrets)),
        Stream.concat(directory("tokens", TokenJson, tokens)),
        Stream.concat(data),
        Stream.concat(keys),
        Stream.concat(body),
        Stream.concat(Stream.sync(() => file(endPath, toJson(EndJson, { entries })))),
        Stream.pipeThroughChannel(Tar.encode<E>())
      )
  }).pipe(Stream.provide(Digest.layerWebCrypto))

/** A verified entry of an archive. A function's blobs come between its `Begin` and `End`. */
export type Event =
  | KvItem
  | { readonly _tag: "Header"; readonly createdAt: DateTime.Utc; readonly functions: number }
  | { readonly _tag: "Secret"; readonly saved: SecretSchemas.Saved }
  | { readonly _tag: "Token"; readonly saved: TokenRecord }
  | { readonly _tag: "Volume"; readonly saved: SavedVolume }
  | { readonly _tag: "VolumeBlob"; readonly name: string; readonly digest: string; readonly bytes: Uint8Array }
  | { readonly _tag: "Begin"; readonly saved: SavedFunction }
  | { readonly _tag: "Blob"; readonly blob: Blob }
  /** `missing` lists the versions whose code or assets are not in the archive, and `shared` the parts that came
   * with an earlier function. */
  | {
    readonly _tag: "End"
    readonly saved: SavedFunction
    readonly missing: ReadonlyArray<string>
    readonly shared?: ReadonlyArray<string>
  }

interface Reader {
  phase: "header" | "body" | "done"
  entries: number
  /** The function being read, and the digests of the asset parts and complete bundles that have been read for it. */
  current?: {
    readonly saved: SavedFunction
    readonly files: Set<string>
    readonly bundles: Set<string>
    readonly shared: Set<string>
  }
  /** The parts of all functions so far, if the format shares them. */
  files?: Set<string>
}

type Step = Effect.fn.Return<ReadonlyArray<Event>, ArchiveError, Digest.Digest>

const endFunction = ({ current }: Reader): ReadonlyArray<Event> => {
  if (current === undefined) return []
  const missing = current.saved.function.versions.filter(({ bundle }) => !current.bundles.has(bundle))
  const shared = current.shared.size > 0 && { shared: [...current.shared] }
  return [{ _tag: "End", saved: current.saved, missing: missing.map(({ version }) => version), ...shared }]
}

const readHeader = Effect.fnUntraced(function*(reader: Reader, bytes: Uint8Array): Step {
  const found = yield* fromJson(FormatJson, bytes, headerPath)
  if (found.format > format) {
    const message = `uses backup format ${found.format}, but this version of Shoal only reads up to format ${format}`
    return yield* new ArchiveError({ reason: "newer-format", message })
  }
  reader.phase = "body"
  if (Archives.sharesParts(found.format)) reader.files = new Set()
  return [{ _tag: "Header", ...yield* fromJson(HeaderJson, bytes, headerPath) }]
})

const readEnd = Effect.fnUntraced(function*(reader: Reader, bytes: Uint8Array): Step {
  const { entries } = yield* fromJson(EndJson, bytes, endPath)
  if (entries !== reader.entries) return yield* corrupt(`it has ${reader.entries} entries instead of ${entries}`)
  reader.phase = "done"
  return endFunction(reader)
})

const readCredential = Effect.fnUntraced(function*(reader: Reader, path: string, bytes: Uint8Array): Step {
  if (path.slice(path.indexOf("/") + 1) !== (yield* checksum(bytes))) {
    return yield* corrupt(`${path.slice(0, 200)} does not match its checksum`)
  }
  if (++reader.entries > maxCredentials) return yield* corrupt(`it has more than ${maxCredentials} secrets and tokens`)
  return path.startsWith("secrets/")
    ? [{ _tag: "Secret", saved: yield* fromJson(SecretJson, bytes, path) }]
    : [{ _tag: "Token", saved: yield* fromJson(TokenJson, bytes, path) }]
})

const readVolume = Effect.fnUntraced(function*(reader: Reader, path: string, bytes: Uint8Array): Step {
  const [, name = "", kind, digest = ""] = volumePath.exec(path) ?? []
  if (digest !== (yield* checksum(bytes))) return yield* corrupt(`${path.slice(0, 200)} does not match its checksum`)
  reader.entries++
  if (kind === "blobs") return [{ _tag: "VolumeBlob", name, digest, bytes }]
  return [{ _tag: "Volume", saved: yield* fromJson(VolumeJson, bytes, path) }]
})

const readKv = Effect.fnUntraced(function*(reader: Reader, path: string, bytes: Uint8Array): Step {
  const [, copy, digest] = kvPath.exec(path) ?? []
  if (digest !== Sha256.hex(bytes)) return yield* corrupt(`${path.slice(0, 200)} does not match its checksum`)
  reader.entries++
  BufferGarbage.addLean(bytes.length)
  if (copy !== "record") return [{ _tag: "KvPart", copy: Number(copy), bytes }]
  return [{ _tag: "Namespace", saved: yield* fromJson(NamespaceJson, bytes, path) }]
})

const readEntry = Effect.fnUntraced(function*(reader: Reader, path: string, bytes: Uint8Array): Step {
  const [, name = "", kind, digest] = entryPath.exec(path) ?? []
  const unexpected = (): ArchiveError => corrupt(`unexpected entry ${path.slice(0, 200)}`)
  if (digest === undefined) return yield* unexpected()
  if (digest !== (yield* checksum(bytes))) return yield* corrupt(`${path} does not match its checksum`)
  reader.entries++
  const { current } = reader
  if (kind !== "files" && kind !== "bundles") {
    const saved = yield* fromJson(RecordJson, bytes, path)
    if (saved.function.name !== name) return yield* unexpected()
    const ended = endFunction(reader)
    reader.current = { saved, files: new Set(), bundles: new Set(), shared: new Set() }
    return [...ended, { _tag: "Begin", saved }]
  }
  if (current?.saved.function.name !== name) return yield* unexpected()
  if (current[kind].size >= current.saved.function.versions.length * AssetIndex.maxParts) return yield* unexpected()

  const absent = kind === "files" ? [] : partsOf(bytes).filter((part) => !current.files.has(part.digest))
  if (!absent.every((part) => reader.files?.has(part.digest))) return []
  for (const part of absent) current.shared.add(part.digest)
  if (kind === "files") reader.files?.add(digest)
  current[kind].add(digest)
  return [{ _tag: "Blob", blob: { kind, digest, bytes } }]
})

/** Decodes and verifies a backup. Corruption can be detected at any point, so the archive is not known to be intact
 * until the stream ends. */
export const read = <E>(input: Stream.Stream<Uint8Array, E>): Stream.Stream<Event, E | ArchiveError> =>
  Stream.suspend(() => {
    const reader: Reader = { phase: "header", entries: 0 }
    let isBackup = false
    const step = Effect.fnUntraced(function*({ body, header: { path, size } }: Tar.Entry<E | Tar.TarError>) {
      isBackup ||= path === headerPath
      if (!isBackup) return yield* notABackup()
      if (reader.phase === "done") return yield* corrupt(`it continues after ${endPath}`)
      if (size > Manifest.maxBundleBytes) return yield* corrupt(`an entry exceeds ${Manifest.maxBundleBytes} bytes`)
      const bytes = yield* Stream.mkUint8Array(body)
      if (reader.phase === "header") return yield* readHeader(reader, bytes)
      if (/^(secrets|tokens)\//.test(path)) return yield* readCredential(reader, path, bytes)
      if (path.startsWith("kv/")) return yield* readKv(reader, path, bytes)
      if (path.startsWith("volumes/")) return yield* readVolume(reader, path, bytes)
      return yield* path === endPath ? readEnd(reader, bytes) : readEntry(reader, path, bytes)
    })
    const endedEarly = (): ArchiveError => isBackup ? truncated() : notABackup()
    return input.pipe(
      Stream.pipeThroughChannel(Tar.decode<E>()),
      Stream.flatMap((entry) => Stream.fromIterableEffect(step(entry))),
      Stream.concat(Stream.suspend(() => reader.phase === "done" ? Stream.empty : Stream.fail(endedEarly()))),
      Stream.mapError((error) => {
        if (!Tar.isTarError(error)) return error
        return isBackup && error.kind !== "Truncated" ? corrupt(error.message) : endedEarly()
      })
    )
  }).pipe(Stream.provide(Digest.layerWebCrypto))
