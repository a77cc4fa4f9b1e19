/** Keeps a node's warm set on its disk, so that the node can warm it up again after a restart or a crash. The file is
 * only a hint: without it, functions start on their first call. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Warm from "../../contract/protocol/Warm.ts"
import * as Store from "../../library/cluster/Store.ts"
import * as StoredDirectory from "../stored/Directory.ts"

export const path = "warm-set"

/** A node that has failed to finish this many restores in a row may be failing because of them. */
const maxAttempts = 3

const Amount = Schema.Finite.check(Schema.isGreaterThanOrEqualTo(0))

const File = Schema.fromJsonString(Schema.Struct({
  savedAt: Schema.Finite,
  /** How long the node may have kept serving after it saved the set. */
  lagMs: Amount,
  /** How many restores have begun since the set was saved. */
  attempts: Schema.Int,
  versions: Schema.Array(Schema.Struct({
    name: Schema.String,
    version: Schema.String,
    priority: Schema.Finite,
    isExpired: Schema.Boolean,
    mobility: Schema.Literals(["free", "attached", "pinned"]),
    history: Schema.Struct({
      idleMs: Amount,
      sinceUseMs: Amount,
      uses: Amount,
      gapMs: Amount,
      deviationMs: Amount,
      startMs: Amount,
      sizeMb: Amount,
      isDormant: Schema.optionalKey(Schema.Boolean)
    })
  }))
}))

const decode = Schema.decodeOption(File)
const encode = Schema.encodeEffect(File)

const write = (store: Store.Store["Service"], file: typeof File.Type): Effect.Effect<void> =>
  encode(file).pipe(
    Effect.flatMap((text) => store.replace(path, Store.seal(new TextEncoder().encode(text)))),
    Effect.catch(({ message }) =>
      Effect.annotateLogs(Effect.logWarning("cannot save the list of warm functions"), { cause: message })
    )
  )

export const save = (
  store: Store.Store["Service"],
  versions: ReadonlyArray<Warm.Version>,
  lagMs = 0
): Effect.Effect<void> =>
  Effect.flatMap(Clock.currentTimeMillis, (savedAt) => write(store, { savedAt, lagMs, attempts: 0, versions }))

/** Replaces a file that cannot be used, so that the next start does not report it again. */
const discard = Effect.fnUntraced(function*(store: Store.Store["Service"], cause: string) {
  const message = Effect.logWarning("cannot use the saved list of warm functions; they start when called")
  yield* Effect.annotateLogs(message, { cause })
  yield* save(store, [])
  return []
})

/** Reads the saved set, as it is after the time that has passed, and records that a restore has begun. */
export const load = (store: Store.Store["Service"]): Effect.Effect<ReadonlyArray<Warm.Version>> =>
  Effect.gen(function*() {
    const sealed = yield* store.read(path)
    if (Option.isNone(sealed)) return []
    const file = Option.getOrUndefined(
      Option.flatMap(Store.unseal(sealed.value), (bytes) => decode(new TextDecoder().decode(bytes)))
    )
    if (file === undefined) return yield* discard(store, "the file is damaged")
    if (file.versions.length === 0) return []
    if (file.attempts >= maxAttempts) {
      return yield* discard(store, `the node crashed during its last ${maxAttempts} attempts`)
    }
    yield* write(store, { ...file, attempts: file.attempts + 1 })
    const elapsedMs = Math.max(0, (yield* Clock.currentTimeMillis) - file.savedAt)
    return file.versions.map((saved) => {
      // A busy function was probably called right up to a crash.
      const idleMs = saved.priority >= Warm.busyPriority ? Math.max(0, elapsedMs - file.lagMs) : elapsedMs
      const history = { ...saved.history, isDormant: StoredDirectory.wasDormant(saved) }
      return { ...saved, instances: 0, history: Warm.age(history, idleMs) }
    })
  }).pipe(Effect.catch(({ message }) => discard(store, message)))
