/** Reads the files for `shoal volume import` from a project directory or from a tar file, which may be compressed. */
import * as Effect from "effect/Effect"
import * as Tar from "effect/encoding/Tar"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { compose } from "node:stream"
import { createGunzip } from "node:zlib"
import * as Volume from "../../contract/protocol/Volume.ts"
import * as SystemError from "../../os/SystemError.ts"
import { regroup } from "../../platform/backup/offsite/Destination.ts"
import * as Scan from "../../runtime/executor/scan/Scan.ts"
import { CommandError } from "../Failure.ts"

type Items = Stream.Stream<Volume.Item, CommandError>

const kinds: Partial<Record<Tar.EntryType, Volume.Header["kind"]>> = {
  File: "file",
  Directory: "directory",
  Symlink: "link"
}

/** Regroups a file's content into pieces of `Volume.chunkBytes`. */
const rechunk = <E>(content: Stream.Stream<Uint8Array, E>): Stream.Stream<Uint8Array, E> =>
  Stream.filter(regroup(content, () => Volume.chunkBytes), ({ length }) => length > 0)

const unpack = (file: string, unreadable: (cause: unknown) => CommandError): Stream.Stream<Uint8Array, CommandError> =>
  Stream.unwrap(Effect.map(
    Effect.tryPromise({ try: () => Fs.createReadStream(file, { end: 1 }).toArray(), catch: unreadable }),
    ([start]) => {
      const input = Fs.createReadStream(file)
      const isCompressed = start?.toString("hex") === "1f8b"
      return Stream.fromAsyncIterable(isCompressed ? compose(input, createGunzip()) : input, unreadable)
    }
  ))

const remedy = "Unpack the archive with tar, and import the directory instead."

const readArchive = (file: string, unreadable: (cause: unknown) => CommandError): Items =>
  unpack(file, unreadable).pipe(
    Stream.pipeThroughChannel(Tar.decode<CommandError>()),
    Stream.flatMap(({ body, header: { linkTarget: target, mode, mtime, path: given, type } }) => {
      const kind = kinds[type]
      const path = Path.posix.normalize(given).replace(/\/$/, "")
      if (kind === undefined) {
        return Stream.fail(new CommandError({ message: `cannot import ${given}: it is a ${type}`, remedy }))
      }
      const header: Volume.Item = { path, kind, mode, mtimeMs: mtime.getTime(), ...target && { target } }
      return Stream.concat(Stream.succeed(header), rechunk(body))
    }),
    Stream.mapError((error) =>
      Tar.isTarError(error)
        ? new CommandError({ message: `${file} is not a valid tar file: ${error.message}`, remedy })
        : error
    )
  )

const readDirectory = (
  root: string,
  paths: ReadonlyArray<string>,
  unreadable: (cause: unknown) => CommandError
): Items =>
  Effect.acquireRelease(
    Effect.try({ try: () => Fs.mkdtempSync(Path.join(tmpdir(), "shoal-import-")), catch: unreadable }),
    (scratch) => Effect.sync(() => Fs.rmSync(scratch, { recursive: true, force: true }))
  ).pipe(
    Effect.map((scratch) => Stream.fromAsyncIterable(Scan.walk(root, paths.map(Volume.placeOf), scratch), unreadable)),
    Stream.unwrap
  )

/** Streams the files with the paths that a volume stores them under. It fails unless they match the volume's `paths`. */
export const read = (source: string, paths: ReadonlyArray<string>): Items =>
  Stream.suspend(() => {
    const unreadable = (cause: unknown) =>
      new CommandError({ message: SystemError.explainRead(cause, "the path", source) })
    const mismatch = (problem: string) =>
      new CommandError({
        message: `${source} ${problem}; nothing was changed`,
        remedy: `It must hold the volume's paths, as the project does: ${paths.join(", ")}`
      })
    const isDirectory = Fs.statSync(source, { throwIfNoEntry: false })?.isDirectory() === true
    const found = new Set<string | undefined>()
    const garbled = new Set<string>()
    let isSkipping = false
    const store = (item: Volume.Item): Items => {
      if (item instanceof Uint8Array) return isSkipping ? Stream.empty : Stream.succeed(item)
      const path = Volume.toStored(paths, item.path)
      // On macOS, tar stores a directory's attributes beside it.
      isSkipping = path === undefined && Path.posix.basename(item.path).startsWith("._")
      if (isSkipping) return Stream.empty
      if (garbled.has(item.path)) {
        const message = `${source} has several names that are not UTF-8 and read as ${item.path}; nothing was changed`
        return Stream.fail(new CommandError({ message, remedy: "Rename the files, for example with convmv." }))
      }
      if (item.path.includes("\ufffd")) garbled.add(item.path)
      found.add(path?.split("/")[0])
      if (path !== undefined) return Stream.succeed(Volume.writable({ ...item, path }))
      const isParent = item.path === "." || paths.some((each) => Volume.placeOf(each).startsWith(`${item.path}/`))
      return isParent && item.kind === "directory" ? Stream.empty : Stream.fail(mismatch(`has ${item.path}`))
    }
    const verify = Stream.suspend(() => {
      const missing = paths.find((path) => !found.has(Volume.directoryOf(path)))
      return missing === undefined ? Stream.empty : Stream.fail(mismatch(`does not have ${missing}`))
    })
    const items = isDirectory ? readDirectory(source, paths, unreadable) : readArchive(source, unreadable)
    return Stream.concat(Stream.flatMap(items, store), verify)
  })
