/** Keeps the store's tiebreaker on while a function has transactions. Without it, two sides of a partition can both write,
 * and their merge works key by key. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Manifest from "../../contract/Manifest.ts"
import * as Grant from "../../contract/protocol/Grant.ts"
import type * as KvNames from "../../contract/protocol/KvNames.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import * as Permissions from "../api/Permissions.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import { Kv } from "../kv/Kv.ts"
import * as Tiebreaker from "../kv/Tiebreaker.ts"

const isOn = Catalog.use(({ value }) =>
  Effect.map(value(Tiebreaker.kind, Tiebreaker.recordName), Option.contains(true))
)

const turnsOn = (versions: ReadonlyArray<KvNames.Version>): Effect.Effect<boolean, never, Catalog> =>
  versions.some(({ options }) => options?.transactions === true) ? Effect.map(isOn, (on) => !on) : Effect.succeed(false)

/** Lists the functions that have transactions in a version which an alias points to. */
export const users: Effect.Effect<ReadonlyArray<string>, never, Catalog> = Catalog.use(({ list }) =>
  Effect.map(
    list,
    (records) =>
      records.filter((record) =>
        Object.keys(record.aliases).some((alias) =>
          CatalogState.manifestOf(record, CatalogState.current(record, alias)?.version ?? "")?.options?.transactions ===
            true
        )
      ).map(({ name }) => name)
  )
)

/** The tiebreaker affects the whole store, so a limited token cannot turn it on. */
export const authorize = Effect.fnUntraced(function*(grant: Grant.Grant | undefined, version: KvNames.Version) {
  if (!Grant.isLimited(grant) || !(yield* turnsOn([version]))) return
  return yield* Permissions.forbidden(
    grant,
    "may not turn on the store's tiebreaker, which transactions need: have an administrator run `shoal kv tiebreaker on`"
  )
})

/** Says what a deploy of these versions costs, if it turns the tiebreaker on. */
export const warnings = (
  versions: ReadonlyArray<KvNames.Version>
): Effect.Effect<ReadonlyArray<string>, never, Catalog> =>
  Effect.map(turnsOn(versions), (isNew) =>
    isNew
      ? [
        "transactions turn on the key-value store's tiebreaker. While only two of its holders run, all writes stop if the " +
        "tiebreaker's node fails, until it returns or you forget it"
      ]
      : [])

/** Call it before a version runs any code. Returns warnings. */
export const enable = Effect.fnUntraced(function*(version: KvNames.Version) {
  const notes = yield* warnings([version])
  if (notes.length === 0) return notes

  const name = Manifest.FunctionName.make(Tiebreaker.recordName)
  yield* (yield* Catalog).update(Tiebreaker.kind, name, () => Result.succeed(true))
  // The setting takes effect with the next term, which a review starts.
  return yield* Effect.match((yield* Kv).review(), {
    onSuccess: () => notes,
    onFailure: ({ message }) => [...notes, `transactions fail until the store is available again: ${message}`]
  })
})

/** Warns that `action` may have left a part of a commit, if any function has transactions. */
export const warnOfTears = (action: string): Effect.Effect<ReadonlyArray<string>, never, Catalog> =>
  Effect.map(
    users,
    (names) => names.length === 0 ? [] : [`the transactions of ${abridge(names, 10)} may not be atomic ${action}`]
  )

export const ensureUnused = Effect.gen(function*() {
  yield* (yield* Catalog).refresh
  const names = yield* users
  if (names.length === 0) return
  return yield* AdminError.of(
    "in-use",
    `the tiebreaker must stay on for the transactions of ${abridge(names, 10)}: first deploy without "transactions"`,
    { more: { functions: names } }
  )
})
