/** Stores backups in a directory, such as a mounted disk or network share. It never creates the directory. `Identity`
 * tells whether the share is mounted. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Destination, OffsiteError } from "./Destination.ts"
import * as FolderProcess from "./FolderProcess.ts"

/** A share may send a whole file only when it is synced or closed. That may take as long as the file needs at this many
 * bytes per millisecond. */
const slowestRate = 128
/** Cleaning up cannot be interrupted, so it must not keep a node from stopping. */
const cleanupMs = 5000

/** The first error is the one to report. A later backup examines any file that remains. */
const cleanUp = (step: Effect.Effect<void, OffsiteError>): Effect.Effect<void> =>
  Effect.ignore(Effect.timeout(step, cleanupMs), { log: "Debug" })

const make = (call: FolderProcess.Call): Destination => ({
  put: Effect.fnUntraced(function*<E>(name: string, content: Stream.Stream<Uint8Array, E>) {
    const file = yield* call("open", { name, flags: "wx" })
    let flushMs = FolderProcess.deadlineMs
    yield* Stream.runForEach(content, (bytes) => {
      flushMs += bytes.length / slowestRate
      return call("append", { file, bytes })
    }).pipe(
      Effect.flatMap(() => call("sync", file, flushMs)),
      Effect.onError(() => cleanUp(call("close", file))),
      Effect.flatMap(() => call("close", file, flushMs)),
      Effect.onError(() => cleanUp(call("remove", name)))
    )
  }),
  read: (name) =>
    Stream.unwrap(
      Effect.map(call("open", { name, flags: "r" }), (file) =>
        Stream.fromEffectRepeat(call("read", file)).pipe(
          Stream.takeWhile(({ length }) => length > 0),
          Stream.ensuring(cleanUp(call("close", file)))
        ))
    ),
  list: call("list", undefined),
  remove: (name) => call("remove", name),
  mount: call("mount", undefined),
  warnings: Effect.succeed([])
})

export const open = (directory: string): Effect.Effect<Destination, OffsiteError, Scope.Scope> =>
  Effect.map(FolderProcess.start(directory), make)
