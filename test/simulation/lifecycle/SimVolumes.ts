/** The volumes of a simulated node, and an app that appends rows to a file in its volume. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import type { ControlLink } from "../../../src/contract/LinkApi.ts"
import type * as Volume from "../../../src/contract/protocol/Volume.ts"
import type { Store, StoreError } from "../../../src/library/cluster/Store.ts"
import * as VolumeNode from "../../../src/platform/volumes/VolumeNode.ts"
import { failed } from "../../../src/platform/volumes/VolumeRpc.ts"
import * as Volumes from "../../../src/platform/volumes/Volumes.ts"
import type { Response } from "./Driver.ts"

type Files = Store["Service"]

/** Stands for a directory, because a store has only files. */
const marker = "/_directory"

const attempt = <A>(effect: Effect.Effect<A, StoreError>) => Effect.mapError(effect, ({ message }) => failed(message))

const diskOf = (files: Files): Volumes.Disk => {
  const list = (copy: string) =>
    Effect.map(attempt(files.list(`data/${copy}/`)), (paths) => paths.map((_) => _.slice(`data/${copy}/`.length)))
  const read = (copy: string, path: string): Effect.Effect<ReadonlyArray<Volume.Item>, StoreError> =>
    Effect.map(files.read(`data/${copy}/${path}`), (bytes) =>
      path.endsWith(marker)
        ? [{ path: path.slice(0, -marker.length), kind: "directory", mode: 0o700, mtimeMs: 0 }]
        : [{ path, kind: "file", mode: 0o600, mtimeMs: 0 }, ...Option.toArray(bytes)])
  return {
    location: (copy) => `data/${copy}`,
    list: (copy) =>
      Effect.map(
        list(copy),
        (paths) => paths.map((path) => ({ name: path.split("/")[0] ?? "", isFile: !path.includes("/") }))
      ),
    recreate: (copy, name) => attempt(files.replace(`data/${copy}/${name}${marker}`, new Uint8Array(1))),
    read: (copy) =>
      Effect.succeed({
        measure: Effect.succeed({ bytes: 0, files: 0 }),
        // The app never deletes a file, so listing all of them is a valid way to list the changes.
        pass: () =>
          Stream.flatMap(
            Stream.fromIterableEffect(list(copy)),
            (_) => Stream.fromIterableEffect(attempt(read(copy, _)))
          ),
        outcome: Effect.succeed({
          isAtomic: true,
          omitted: { count: 0, examples: [] },
          damaged: { count: 0, examples: [] }
        })
      }),
    room: Effect.succeed(Infinity),
    dropBallast: Effect.succeed(false),
    readProject: () => Effect.succeed(Stream.empty),
    write: Effect.fnUntraced(function*(copy, directories, items) {
      let path = ""
      for (const item of yield* Stream.runCollect(items)) {
        if (item instanceof Uint8Array) yield* attempt(files.replace(`data/${copy}/${path}`, item))
        else if (typeof item === "object") path = item.path
      }
      for (const name of directories) yield* attempt(files.replace(`data/${copy}/${name}${marker}`, new Uint8Array(1)))
    }),
    remove: (copy) =>
      Effect.flatMap(
        list(copy),
        (paths) => attempt(Effect.forEach(paths, (path) => files.remove(`data/${copy}/${path}`), { discard: true }))
      ),
    reserve: Effect.void
  }
}

export const layer = (files: Files) => Volumes.layer(VolumeNode.make(files, diskOf(files)))

/** Like a real gateway, it finishes the current call before it releases a volume. */
export const makeApp = (files: Files, link: ControlLink) => {
  const turn = Semaphore.makeUnsafe(1)
  let releases = 0
  const call = Effect.fnUntraced(function*(name: string, row: string): Effect.fn.Return<Response, StoreError> {
    const before = releases
    const root = yield* Effect.callback<unknown>((resume) =>
      void link.request("volume", name, {}, (result) => resume(Effect.succeed(result)))
    )
    if (typeof root !== "string") return { status: 503, body: JSON.stringify(root) }
    return yield* turn.withPermit(Effect.gen(function*() {
      if (releases !== before) return { status: 503, body: "the volume was released" }
      const path = `${root}/data/rows`
      const body = new TextDecoder().decode(Option.getOrUndefined(yield* files.read(path))) + row
      if (row !== "") yield* files.replace(path, new TextEncoder().encode(body))
      return { status: 200, body }
    }))
  })
  return {
    /** Appends a row, which may be empty, and responds with all rows. */
    call: (name: string, row: string): Effect.Effect<Response> =>
      Effect.catch(call(name, row), ({ message }) => Effect.succeed({ status: 500, body: message })),
    release: Effect.andThen(Effect.sync(() => releases++), turn.withPermit(Effect.void))
  }
}
