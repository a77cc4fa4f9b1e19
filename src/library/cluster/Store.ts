/** Durable storage for small files in a directory that the layer owns exclusively. `seal` and `unseal` detect
 * corruption.
 *
 * Invariants: R2 and R4 depend on `replace` being atomic and surviving a power loss. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Crc32 from "../../os/Crc32.ts"
import * as Bytes from "../wire/Bytes.ts"

/** A file operation failed. `Full`: out of disk space. `Permission`: access denied. `Path`: invalid path.
 * `TooLarge`: over 64 MiB.
 *
 * A failed `append` may leave partial data. Other writes apply fully or not at all. Fix the problem that `detail`
 * describes, then retry. */
export class StoreError extends Schema.TaggedError<StoreError>()("StoreError", {
  operation: Schema.Literals(["read", "replace", "append", "move", "remove", "list", "create"]),
  path: Schema.String,
  reason: Schema.Literals(["Full", "Permission", "Path", "TooLarge", "Unknown"]),
  detail: Schema.String
}) {
  override get message(): string {
    return `cannot ${this.operation} ${this.path}: ${this.detail}`
  }
}

/** A file's contents, `None` if it does not exist, or the read error. */
export type Read = Result.Result<Option.Option<Uint8Array>, StoreError>

/** Stores files of up to 64 MiB. Paths are relative and separated by `/`. Segments may contain letters, digits, `.`,
 * `_` and `-`, but cannot start with a dot. */
export class Store extends Context.Service<Store, {
  /** Reads a file, or returns `None` if it does not exist. */
  readonly read: (path: string) => Effect.Effect<Option.Option<Uint8Array>, StoreError>
  /** Replaces a file atomically and durably. A crash leaves either the old or the new contents. */
  readonly replace: (path: string, bytes: Uint8Array) => Effect.Effect<void, StoreError>
  /** Appends durably, creating the file if needed. A crash may leave a partial write. */
  readonly append: (path: string, bytes: Uint8Array) => Effect.Effect<void, StoreError>
  /** Renames a file atomically and durably, overwriting the destination. Needs no free space, and succeeds if the
   * source is missing. */
  readonly move: (from: string, to: string) => Effect.Effect<void, StoreError>
  /** Removes a file durably. Succeeds if the file is missing. */
  readonly remove: (path: string) => Effect.Effect<void, StoreError>
  /** All paths that start with `prefix`, sorted. */
  readonly list: (prefix: string) => Effect.Effect<ReadonlyArray<string>, StoreError>
  /** Returns the file's location on disk. */
  readonly location: (path: string) => string
  /** An optional, faster way to read several files. If a store does not provide it, `readEach` uses `read`. */
  readonly readSome?: (paths: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<Read>>
  /** Returns a file's first few bytes, or undefined if it cannot be read.
   * @internal */
  readonly peek?: (path: string) => Uint8Array | undefined
}>()("shoal/cluster/Store") {}

/** The maximum file size in bytes. */
export const maxFileBytes = 64 * 1024 * 1024
const maxPathLength = 200
const segment = /^[A-Za-z0-9_-][A-Za-z0-9._-]*$/

/** Whether a path is valid. A valid path cannot escape the store's directory. */
export const isPath = (path: string): boolean =>
  path.length > 0 && path.length <= maxPathLength && path.split("/").every((part) => segment.test(part))

/** Validates a path and size for a custom store, failing with `Path` or `TooLarge`. */
export const check = (
  operation: StoreError["operation"],
  path: string,
  /** The file's size after the operation. */
  bytes?: { readonly length: number }
): Effect.Effect<void, StoreError> => {
  if (!isPath(path)) {
    return new StoreError({
      operation,
      path,
      reason: "Path",
      detail: "invalid path (segments may contain only letters, digits, dots, underscores and hyphens)"
    })
  }
  return bytes !== undefined && bytes.length > maxFileBytes
    ? new StoreError({
      operation,
      path,
      reason: "TooLarge",
      detail: `the file size of ${bytes.length} bytes exceeds the limit of ${maxFileBytes} bytes`
    })
    : Effect.void
}

const readBatchSize = 16

/** Reads files in batches and passes each to `use` in order, yielding between batches. */
export const readEach = <E>(
  store: Store["Service"],
  paths: ReadonlyArray<string>,
  use: (path: string, read: Read) => Effect.Effect<void, E>
): Effect.Effect<void, E> => {
  const readSome = store.readSome ??
    ((some: ReadonlyArray<string>) => Effect.forEach(some, (path) => Effect.result(store.read(path))))
  return Effect.gen(function*() {
    for (let from = 0; from < paths.length; from += readBatchSize) {
      const some = paths.slice(from, from + readBatchSize)
      for (const [i, read] of (yield* readSome(some)).entries()) yield* use(some[i] ?? "", read)
      yield* Effect.yieldNow
    }
  })
}

/** "SHOF", followed by the format version. */
const magic = Uint8Array.of(0x53, 0x48, 0x4f, 0x46, 1)
const headerBytes = magic.length + 8

/** Adds a length and checksum header, so that `unseal` can detect corruption. */
export const seal = (bytes: Uint8Array): Uint8Array => {
  const sealed = new Uint8Array(headerBytes + bytes.length)
  sealed.set(magic)
  const view = new DataView(sealed.buffer)
  view.setUint32(magic.length, bytes.length)
  view.setUint32(magic.length + 4, Crc32.of(bytes))
  sealed.set(bytes, headerBytes)
  return sealed
}

/** Returns the contents of a sealed file, or `None` if it is corrupt or in another format. */
export const unseal = (sealed: Uint8Array): Option.Option<Uint8Array> => {
  if (sealed.length < headerBytes || magic.some((byte, i) => sealed[i] !== byte)) return Option.none()
  const view = new DataView(sealed.buffer, sealed.byteOffset, sealed.byteLength)
  const bytes = sealed.subarray(headerBytes)
  return view.getUint32(magic.length) === bytes.length && view.getUint32(magic.length + 4) === Crc32.of(bytes)
    ? Option.some(bytes)
    : Option.none()
}

/** Whether the file was sealed in a newer format than this release can read. */
export const isSealedLater = (sealed: Uint8Array): boolean =>
  magic.subarray(0, -1).every((byte, i) => sealed[i] === byte) && (sealed[magic.length - 1] ?? 0) > (magic.at(-1) ?? 0)

/** Creates an in-memory store backed by `files`. Reuse the map to simulate a restart. */
export const makeMemory = (files: Map<string, Uint8Array>): Store["Service"] =>
  Store.of({
    read: (path) =>
      Effect.map(check("read", path), () => {
        const bytes = files.get(path)
        return bytes === undefined ? Option.none() : Option.some(bytes.slice())
      }),
    replace: (path, bytes) => Effect.map(check("replace", path, bytes), () => void files.set(path, bytes.slice())),
    append: (path, bytes) =>
      Effect.suspend(() => {
        const before = files.get(path) ?? new Uint8Array(0)
        return Effect.map(check("append", path, { length: before.length + bytes.length }), () => {
          files.set(path, Bytes.concat([before, bytes]))
        })
      }),
    move: (from, to) =>
      Effect.map(Effect.andThen(check("move", from), check("move", to)), () => {
        const bytes = files.get(from)
        if (bytes === undefined) return
        files.delete(from)
        files.set(to, bytes)
      }),
    remove: (path) => Effect.map(check("remove", path), () => void files.delete(path)),
    list: (prefix) => Effect.sync(() => [...files.keys()].filter((path) => path.startsWith(prefix)).sort()),
    location: (path) => `memory:${path}`
  })

/** An empty in-memory store, for tests and nodes without a data directory. */
export const layerMemory: Layer.Layer<Store> = Layer.sync(Store, () => makeMemory(new Map()))
