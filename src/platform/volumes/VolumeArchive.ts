/** Streams the files of a volume as a tar archive, with the paths that they have in the project. */
import * as Digest from "effect/crypto/Digest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Tar from "effect/encoding/Tar"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Pull from "effect/Pull"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type * as Manifest from "../../contract/Manifest.ts"
import * as Volume from "../../contract/protocol/Volume.ts"
import * as Background from "../../library/actor/Background.ts"
import * as Capture from "./Capture.ts"
import * as Copies from "./Copies.ts"
import * as Operations from "./Operations.ts"
import * as Snapshots from "./Snapshots.ts"
import type { VolumeRecord } from "./VolumeRecord.ts"
import { failed, type VolumeError } from "./VolumeRpc.ts"
import type { Blobs } from "./Volumes.ts"

const idleTimeout = "2 minutes"

type Bytes = Stream.Stream<Uint8Array, VolumeError>
type Entries = Stream.Stream<Tar.Entry<VolumeError>, VolumeError>

/** A tar archive has UTF-8 names, so other bytes are written as in a URL. */
const escape = (name: string): string =>
  name.replace(/[\udc80-\udcff]/gu, (_) => `%${(_.charCodeAt(0) - 0xdc00).toString(16).toUpperCase()}`)

const toEntries = ({ kind, mode, mtimeMs, path: stored, size = 0, target = "" }: Volume.Header, content: Bytes) => {
  const path = Volume.toProject(escape(stored))
  const options = { mode: mode & 0o777, mtime: DateTime.toDateUtc(DateTime.makeUnsafe(Math.max(0, mtimeMs))) }
  if (path === undefined) return []
  if (kind === "file") return [Tar.fileStream(path, size, content, options)]
  return [kind === "link" ? Tar.symlink(path, escape(target), options) : Tar.directory(path, options)]
}

const encode = (entries: Entries): Bytes =>
  entries.pipe(
    Stream.pipeThroughChannel(Tar.encode<VolumeError, unknown, Tar.Entry<VolumeError>>()),
    Stream.mapError((error) => Tar.isTarError(error) ? failed(`cannot write the archive: ${error.message}`) : error)
  )

const entriesOf = (read: Blobs["read"], index: string): Entries =>
  Stream.unwrap(Effect.map(Effect.service(Digest.Digest), (digests) => {
    const { content } = Snapshots.makeReader(read)
    return Stream.flatMap(
      Snapshots.entries(read, index),
      (entry) => Stream.fromIterable(toEntries(entry, Stream.provideService(content(entry), Digest.Digest, digests)))
    )
  })).pipe(Stream.provide(Digest.layerWebCrypto))

export const ofSnapshot = (read: Blobs["read"], index: string): Bytes => encode(entriesOf(read, index))

/** Reads the files of a stopped app straight from the disk. */
const readStopped = Effect.fnUntraced(
  function*({ disk, freeze }: Operations.Parts, copy: Copies.Copy, record: VolumeRecord) {
    yield* Effect.andThen(freeze(copy.name), disk.dropBallast)
    const reader = yield* disk.read(Copies.nameOf(copy), Stream.empty)
    const pull = yield* Stream.toPull(Stream.rechunk(reader.pass({ _tag: "stopped" }), 1))
    const next = Pull.catchDone(Effect.map(pull, ([change]) => change), () => Effect.undefined)
    const nextChunk = Effect.flatMap(next, (piece) =>
      piece instanceof Uint8Array || piece === "zeros"
        ? Effect.succeed(piece === "zeros" ? new Uint8Array(Volume.chunkBytes) : piece)
        : Effect.fail(failed("a file changed during the export")))
    const entries: Entries = Stream.paginate(undefined, () =>
      Effect.map(next, (header) => {
        if (typeof header !== "object" || !("mode" in header)) {
          return [[], header ? Option.some(undefined) : Option.none()]
        }
        const content = Stream.take(
          Stream.fromEffectRepeat(nextChunk),
          Math.ceil((header.size ?? 0) / Volume.chunkBytes)
        )
        return [toEntries(header, content), Option.some(undefined)]
      }))
    return { entries, outcome: Capture.outcomeOf(disk, reader, { copy, record }) }
  }
)

/** Streams one moment of a volume on this node without keeping a snapshot. If the disk has no room for a temporary
 * one, or a pause is too short for it, the app is stopped until the stream ends. The caller must hold the lock. */
export const ofCurrent = Effect.fnUntraced(function*(parts: Operations.Parts, name: Manifest.FunctionName) {
  const { copy, record } = yield* Operations.locate(parts, name)
  const temporary = yield* Scope.fork(yield* Effect.scope)
  const { entries, outcome } = yield* Capture.open(parts, { copy, record }).pipe(
    Effect.flatMap(({ inUse, session }) =>
      Effect.flatMap(inUse, (captured) =>
        captured.isAtomic
          ? Effect.succeed({ entries: entriesOf(session.read, captured.index), outcome: Effect.succeed(captured) })
          : Effect.fail(failed("the copy is not atomic")))
    ),
    Scope.provide(temporary),
    Effect.tapError(() => Scope.close(temporary, Exit.void)),
    Effect.catch(({ message: cause }) =>
      Effect.andThen(
        Effect.annotateLogs(Effect.logInfo("stopping an app to export its volume"), { function: name, cause }),
        readStopped(parts, copy, record)
      )
    )
  )
  const notice = Effect.map<Capture.Outcome, VolumeError, never, ReadonlyArray<Tar.Entry>>(outcome, (last) => {
    const unsaved = Capture.unsavedOf(last)
    return unsaved.count === 0 ? [] : [Tar.file("MISSING.txt", `${Capture.describeOmitted(unsaved)}\n`)]
  })
  return encode(Stream.concat(entries, Stream.fromIterableEffect(notice)))
})

/** Opens an export, and releases it early if its reader stalls, so that a client cannot keep an app stopped. */
export const whileRead = (open: Effect.Effect<Bytes, VolumeError, Scope.Scope>): Bytes =>
  Stream.unwrap(Effect.gen(function*() {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const bytes = yield* Scope.provide(open, scope)
    let state: "reading" | "idle" | "released" = "reading"
    yield* Background.once(
      "volume download timeout",
      Effect.gen(function*() {
        while (state === "reading") {
          state = "idle"
          yield* Effect.sleep(idleTimeout)
        }
        state = "released"
        yield* Scope.close(scope, Exit.void)
      })
    )
    return Stream.tap(
      bytes,
      () => state === "released" ? Effect.fail(failed("the download stalled")) : Effect.sync(() => state = "reading")
    )
  }))
