/** Gives apps directories that outlive their instances. The implementation is loaded once the cluster has a volume.
 *
 * A volume is on one node, and only an operator moves it. Invariants: V1 (an app uses only the current copy), V2 (the
 * only copy of a write is never deleted). */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type * as Manifest from "../../contract/Manifest.ts"
import type * as Volume from "../../contract/protocol/Volume.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import type { NoCopy } from "../catalog/CatalogRpc.ts"
import * as Lazy from "../lazy/Lazy.ts"
import { kind, type VolumeRecord } from "./VolumeRecord.ts"
import { type Command, type VolumeError, VolumeRpc } from "./VolumeRpc.ts"

/** Content-addressed storage for snapshots. */
export interface Blobs<E = VolumeError> {
  readonly put: (digest: string, bytes: Uint8Array) => Effect.Effect<void, E>
  readonly read: (digest: string) => Effect.Effect<Uint8Array, E>
  /** Whether the blob is stored locally, and has not been found to be corrupt. */
  readonly has: (digest: string) => boolean
}

export interface Volumes {
  /** Returns the directory of a function's volume, if apps on this node may use it. Waits while it is being moved. */
  readonly open: (name: string) => Effect.Effect<string, VolumeError>
  /** Runs a command on a node, and returns its warnings. */
  readonly send: (node: string, command: Command) => Effect.Effect<ReadonlyArray<string>, VolumeError>
  readonly handle: (command: Command) => Effect.Effect<ReadonlyArray<string>, VolumeError>
  /** Reads from any node. Blobs that are put here are kept for a few hours without a snapshot that uses them. */
  readonly blobs: Blobs
  /** Keeps a snapshot's blobs until the scope closes, even if retention drops it. They expire if this node crashes. */
  readonly lease: (name: string, record: VolumeRecord, index: string) => Effect.Effect<void, never, Scope.Scope>
  readonly serve: (digest: string) => Stream.Stream<Uint8Array, NoCopy>
  readonly serveBatch: (digests: ReadonlyArray<string>) => Stream.Stream<Uint8Array>
  /** Streams the current files of a volume that is on `node`, or else on this one, as a tar archive, whatever its size. */
  readonly export: (node: string | undefined, name: Manifest.FunctionName) => Stream.Stream<Uint8Array, VolumeError>
  /** Takes a snapshot of this node's volumes that have changed, and copies its snapshots to the nodes that remain. */
  readonly handOver: Effect.Effect<void>
}

/** Reads one copy repeatedly. */
export interface Reader {
  /** Counts the files and their bytes. Holes count for little. */
  readonly measure: Effect.Effect<{ readonly bytes: number; readonly files: number }, VolumeError>
  /** Streams the changes since the previous pass. The stream must be read to its end before the next pass. */
  readonly pass: (pass: Volume.Pass) => Stream.Stream<Volume.Change, VolumeError>
  /** The outcome of the last pass. */
  readonly outcome: Effect.Effect<Volume.Outcome>
}

export interface TopEntry {
  readonly name: string
  /** Also set for a symbolic link. */
  readonly isFile: boolean
  /** Whether it is a directory that has `Copies.emptiedNotice`. */
  readonly isEmptied?: boolean
}

/** The files of this node's volumes. A `copy` is the name of one volume's directory. */
export interface Disk {
  readonly location: (copy: string) => string
  /** Lists the top of a copy, which an app can change through `..`. */
  readonly list: (
    copy: string
  ) => Effect.Effect<ReadonlyArray<TopEntry>, VolumeError>
  /** Durably adds a directory with only `Copies.emptiedNotice` to the top of a copy, unless it exists. */
  readonly recreate: (copy: string, name: string) => Effect.Effect<void, VolumeError>
  /** Opens a copy for reading. The first pass finds the changes since `known`. The directory `skipped` is neither
   * measured nor read, and counts as unchanged. */
  readonly read: (
    copy: string,
    known: Stream.Stream<Volume.Known, VolumeError>,
    skipped?: string
  ) => Effect.Effect<Reader, VolumeError, Scope.Scope>
  /** The bytes that snapshots may still use. The rest of the free space is reserved for apps and the node. */
  readonly room: Effect.Effect<number>
  /** If the disk is completely full, frees the little space that is needed to move a volume away, and returns true. */
  readonly dropBallast: Effect.Effect<boolean>
  /** Reads paths of the project whose entry file is given. Fails for a single module, which cannot use a volume. */
  readonly readProject: (
    entry: string,
    paths: ReadonlyArray<string>
  ) => Effect.Effect<Stream.Stream<Volume.Item, VolumeError>, VolumeError>
  /** Durably adds `directories`, and any others that `changes` has, to a copy. It never replaces a directory. A draft
   * is not added yet, and `isUpdate` applies the changes to it. */
  readonly write: (
    copy: string,
    directories: ReadonlyArray<string>,
    changes: Stream.Stream<Volume.Change, VolumeError>,
    options?: { readonly isDraft?: boolean | undefined; readonly isUpdate?: boolean }
  ) => Effect.Effect<void, VolumeError>
  readonly remove: (copy: string) => Effect.Effect<void, VolumeError>
  /** Sets some space aside, which is given up when the disk is full. */
  readonly reserve: Effect.Effect<void, VolumeError>
}

export class Loader extends Context.Service<Loader, {
  readonly get: Effect.Effect<Volumes>
  /** Does nothing unless the implementation has been loaded. */
  readonly handOver: Effect.Effect<void>
}>()("shoal/volumes/Loader") {}

export const get: Effect.Effect<Volumes, never, Loader> = Loader.use(({ get }) => get)

/** Runs `make` on first use, or as soon as the catalog has a volume. */
export const layer = <R>(
  make: Effect.Effect<Volumes, never, R>
): Layer.Layer<Loader, never, CatalogNode | Exclude<R, Scope.Scope>> =>
  Layer.effect(Loader)(Effect.gen(function*() {
    const { recordStore: { feed, state } } = yield* CatalogNode
    const { get, isStarted, start } = yield* Lazy.make(make)
    if (state.values.values().some((record) => record.kind === kind.name)) start()
    yield* feed.subscribe((name) => state.values.has(`${kind.name}/${name}`) && start())
    const handOver = Effect.suspend(() =>
      isStarted() ? Effect.flatMap(get, (volumes) => volumes.handOver) : Effect.void
    )
    return { get, handOver }
  }))

export const layerRpc = VolumeRpc.toLayer(Effect.map(Effect.service(Loader), ({ get }) =>
  VolumeRpc.of({
    VolumeCommand: ({ command }) => Effect.flatMap(get, ({ handle }) => handle(command)),
    VolumeBlob: ({ digest }) => Stream.unwrap(Effect.map(get, ({ serve }) => serve(digest))),
    VolumeBlobs: ({ digests }) => Stream.unwrap(Effect.map(get, ({ serveBatch }) => serveBatch(digests))),
    VolumeExport: ({ name }) => Stream.unwrap(Effect.map(get, (volumes) => volumes.export(undefined, name)))
  })))
