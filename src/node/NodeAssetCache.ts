/** Unpacks function assets into the data directory.
 *
 * Assets are unpacked into a temporary directory, which is renamed once it is complete. Files are read-only so that an
 * instance cannot accidentally change them for later instances. Files are not synced to disk and may be incomplete
 * after a crash, so the cache is cleared at startup. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import { AssetCache, type ReadPart } from "../catalog/AssetCache.ts"
import { StoreError } from "../cluster/Store.ts"
import type * as AssetIndex from "../functions/AssetIndex.ts"
import * as NativeTarget from "../os/NativeTarget.ts"

const attempt = <A>(path: string, run: () => Promise<A>): Effect.Effect<A, StoreError> =>
  Effect.uninterruptible(Effect.tryPromise({
    try: run,
    catch: (cause) =>
      new StoreError({
        operation: "create",
        path,
        reason: "Unknown",
        detail: cause instanceof Error ? cause.message : String(cause)
      })
  }))

const remove = (folder: string): Promise<void> => Fs.rm(folder, { recursive: true, force: true })

/** Calls `use` with the contents of each file. Files stored in the same asset part are adjacent in the index, so each
 * part is read only once. */
const forEachFile = <E, E2>(
  index: AssetIndex.Index,
  read: ReadPart<E>,
  use: (file: AssetIndex.File, bytes: ReadonlyArray<Uint8Array>) => Effect.Effect<void, E2>
): Effect.Effect<void, E | E2> =>
  Effect.gen(function*() {
    let last: { readonly at: number; readonly bytes: Uint8Array } | undefined
    for (const file of index.files) {
      const pieces: Array<Uint8Array> = []
      for (const [at, start, length] of file.slices) {
        if (last?.at !== at) last = { at, bytes: yield* read(index.parts[at]?.digest ?? "") }
        pieces.push(last.bytes.subarray(start, start + length))
      }
      yield* use(file, pieces)
    }
  })

const make = (root: string): AssetCache["Service"] => {
  const location = (name: string, path: string) => Path.join(root, name, ...path.split("/"))
  return AssetCache.of({
    platform: NativeTarget.own(),
    location,
    make: Effect.fnUntraced(function*(name, index, read) {
      const unfinished = Path.join(root, `.${name}`)
      const folders = new Set<string>()
      yield* forEachFile(index, read, ({ executable, path }, pieces) =>
        attempt(path, async () => {
          const file = Path.join(unfinished, ...path.split("/"))
          const folder = Path.dirname(file)
          if (!folders.has(folder)) await Fs.mkdir(folder, { recursive: true, mode: 0o700 })
          folders.add(folder)
          await Fs.writeFile(file, pieces, { mode: executable === true ? 0o500 : 0o400 })
        })).pipe(
          Effect.andThen(attempt(name, () => Fs.rename(unfinished, Path.join(root, name)))),
          Effect.tapError(() => Effect.ignore(attempt(name, () => remove(unfinished))))
        )
    }),
    isWhole: <E>(name: string, index: AssetIndex.Index, read: ReadPart<E>) => {
      let whole = true
      return forEachFile(index, read, ({ path }, pieces) =>
        Effect.promise(async () => {
          const found = await Fs.readFile(location(name, path)).catch(() => undefined)
          whole = whole && found !== undefined && Buffer.concat(pieces).equals(found)
        })).pipe(Effect.map(() => whole))
    },
    remove: (name) => Effect.ignore(attempt(name, () => remove(Path.join(root, name))))
  })
}

/** The caller must hold the lock on the data directory. */
export const layer = (options: { readonly dir: string }): Layer.Layer<AssetCache, StoreError> =>
  Layer.effect(
    AssetCache,
    Effect.suspend(() => {
      const root = Path.resolve(options.dir, "folders")
      return Effect.as(attempt(root, () => remove(root)), make(root))
    })
  )
