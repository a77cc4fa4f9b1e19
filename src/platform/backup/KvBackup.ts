/** Copies each key-value namespace from its own snapshot while the archive is written.
 *
 * A copy is a sequence of `Wire` frames, cut into parts. Parts cannot be taken back, so a copy that fails is abandoned
 * and started again under the next number. The namespace's record comes last, and names the complete copy. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import type { Entry } from "../../sdk/kv/BulkJson.ts"
import * as Wire from "../../sdk/kv/Wire.ts"
import { allNamespaces, type SavedNamespace } from "../api/BackupSchemas.ts"
import { Kv } from "../kv/Kv.ts"
import type { KvItem } from "./Archive.ts"

const partBytes = 512 * 1024
const maxAttempts = 3
const retryDelay = "2 seconds"

const toParts = (entries: ReadonlyArray<Entry>): ReadonlyArray<Uint8Array> =>
  Wire.encode(
    entries.map(({ expiresAt, key, metadata, value }) => ({
      id: 0,
      head: JSON.stringify({ key, metadata, expiresAt }),
      value
    }))
  ).flatMap((bytes) =>
    Array.from(
      { length: Math.ceil(bytes.length / partBytes) },
      (_, i) => bytes.subarray(i * partBytes, (i + 1) * partBytes)
    )
  )

/** Returns undefined if the store has no data. `onGap` runs for each namespace that cannot be copied. */
export const prepare = Effect.fnUntraced(function*<E>(onGap: (saved: SavedNamespace) => Effect.Effect<void, E>) {
  const kv = yield* Kv
  const giveUp = Effect.fnUntraced(function*(name: string, { message: cause }: KvLink.Failure) {
    const saved = { name, copy: null, keys: 0, problem: cause }
    yield* Effect.annotateLogs(Effect.logWarning("backup lacks a key-value namespace"), { namespace: name, cause })
    yield* onGap(saved)
    return { _tag: "Namespace", saved } satisfies KvItem
  })
  let listed = yield* Effect.result(kv.namespaces)
  if (Result.isFailure(listed)) return Stream.succeed<KvItem>(yield* giveUp(allNamespaces, listed.failure))
  let copies = 0
  const save = (name: string, attempt: number): Stream.Stream<KvItem, E> => {
    // Otherwise, each of hundreds of namespaces would wait for a store that is down.
    if (Result.isFailure(listed)) return Stream.fromEffect(giveUp(name, listed.failure))
    const saved = { name, copy: ++copies, keys: 0, problem: null }
    const retry = Effect.fnUntraced(function*(failure: KvLink.Failure) {
      if (attempt === maxAttempts) return Stream.succeed(yield* giveUp(name, failure))
      listed = yield* Effect.delay(Effect.result(kv.namespaces), retryDelay)
      return save(name, attempt + 1)
    })
    return Stream.chunks(kv.scan(name)).pipe(
      Stream.flatMap((entries) => {
        saved.keys += entries.length
        return Stream.fromIterable(toParts(entries))
      }),
      Stream.map((bytes): KvItem => ({ _tag: "KvPart", copy: saved.copy, bytes })),
      Stream.concat(Stream.succeed<KvItem>({ _tag: "Namespace", saved })),
      Stream.catch((failure) => Stream.unwrap(retry(failure)))
    )
  }
  if (listed.success.length === 0) return undefined
  return Stream.flatMap(Stream.fromIterable(listed.success), ({ namespace }) => save(namespace, 1))
})

/** Whether the store has data. One that does not answer may have some, and the backup reports why. */
export const hasData = Kv.use(({ namespaces }) =>
  Effect.match(namespaces, { onSuccess: ({ length }) => length > 0, onFailure: () => true })
)

/** Whether any of these namespaces can be backed up again. */
export const hasRecovered = Effect.fnUntraced(function*(names: ReadonlyArray<string>) {
  const kv = yield* Kv
  if (names.length === 0 || !(yield* Effect.isSuccess(kv.namespaces))) return false
  for (const name of names) {
    if (name === allNamespaces || (yield* Effect.isSuccess(Stream.runDrain(kv.scan(name))))) return true
  }
  return false
})
