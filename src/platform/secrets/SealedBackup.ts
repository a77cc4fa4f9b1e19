/** Backs up and restores the catalog records that contain a sealed value.
 *
 * A backup re-encrypts each value with the primary key, so that older keys cannot decrypt it. The backup can also
 * include a second copy encrypted with a passphrase. A restore never overwrites a value that the cluster can decrypt,
 * because the value may have been rotated since the backup. */
import * as Effect from "effect/Effect"
import * as Hex from "effect/encoding/Hex"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { Cipher } from "../../library/membership/Cipher.ts"
import { Catalog, Invalid } from "../catalog/Catalog.ts"
import type * as Kind from "../catalog/Kind.ts"
import * as Unconfirmed from "../catalog/Unconfirmed.ts"
import * as KeyChain from "./KeyChain.ts"
import { type Sealed, type SealError, Sealing } from "./Sealing.ts"
import * as SecretRecord from "./SecretRecord.ts"
import type { PassphraseKey, Restore, Restored, Saved } from "./SecretSchemas.ts"

/** Neither the cluster's keys nor the passphrase can decrypt the backup. Nothing changed. */
export class BackupLocked extends Schema.TaggedError<BackupLocked>()("BackupLocked", { message: Schema.String }) {}

interface Definition<A> {
  readonly kind: Kind.Kind<A>
  /** The kind that the backup's entries have, if a record has several sealed values. Default: the record's. */
  readonly entryKind?: string
  readonly nameOf: (record: A) => string
  /** Returns undefined if the record has nothing to back up. */
  readonly sealedOf: (record: A) => Sealed | undefined
  /** A restore passes the cluster's `current` record. */
  readonly withSealed: (record: A, sealed: Sealed, current?: A) => A
}

export interface SealedBackup<R = never> {
  readonly save: (passphrase: PassphraseKey | undefined) => Effect.Effect<ReadonlyArray<Saved>, SealError, R>
  readonly restore: (request: Restore) => Effect.Effect<Restored, SealError | Invalid | BackupLocked, R>
}

type Dependencies = Catalog | Sealing | Cipher

/** Backs up the records of one kind. */
export interface Section extends SealedBackup<Dependencies> {
  readonly kind: string
}

/** The placeholder key fingerprint for values that are encrypted with a passphrase. */
const passphraseId = "0".repeat(16)

const chainOf = Effect.fnUntraced(function*({ key }: PassphraseKey) {
  const chain = new KeyChain.KeyChain(yield* Cipher)
  chain.addKey(passphraseId, Result.getOrThrow(Hex.decode(key)))
  return chain
})

const save = Effect.fnUntraced(function*<A>(definition: Definition<A>, passphrase: PassphraseKey | undefined) {
  const { kind, entryKind = kind.name, nameOf, sealedOf, withSealed } = definition
  const sealing = yield* Sealing
  const all: Array<Saved> = []
  for (const [id, record] of yield* (yield* Catalog).values(kind)) {
    const sealed = sealedOf(record)
    if (sealed === undefined) continue
    const toEntry = (sealed: Sealed): Saved => ({
      kind: entryKind,
      id,
      name: nameOf(record),
      key: KeyChain.keyIdOf(sealed),
      record: kind.encode(withSealed(record, sealed))
    })
    const value = Option.getOrUndefined(yield* Effect.option(sealing.open(sealed)))
    if (value === undefined) {
      // This node cannot decrypt the value. Back it up unchanged, because the operator may still have the key.
      all.push(toEntry(sealed))
      continue
    }
    const copy = passphrase && {
      salt: passphrase.salt,
      sealed: (yield* chainOf(passphrase)).seal({ key: passphraseId, text: Redacted.value(value) })
    }
    all.push({ ...toEntry(yield* sealing.seal(value)), ...(copy && { passphrase: copy }) })
    yield* Effect.yieldNow
  }
  return all
})

const unlock = Effect.fnUntraced(function*({ passphrase, saved }: Restore, sealed: Sealed) {
  if (passphrase !== undefined && saved.passphrase !== undefined) {
    const text = (yield* chainOf(passphrase)).open(saved.passphrase.sealed)
    return text === undefined
      ? yield* new BackupLocked({ message: "incorrect passphrase for this backup" })
      : Redacted.make(text)
  }
  const alternative = saved.passphrase === undefined ? "" : ", or pass --passphrase-file"
  return yield* Effect.mapError((yield* Sealing).open(sealed), ({ key }) =>
    new BackupLocked({
      message:
        `${saved.name} is encrypted with the cluster key ${key}, which this cluster does not have: add that key with \`shoal key install\`${alternative}`
    }))
})

const malformed = new Invalid({ detail: "the backup contains a secret that this version of Shoal cannot read" })

const restore = Effect.fnUntraced(function*<A>({ kind, sealedOf, withSealed }: Definition<A>, request: Restore) {
  const catalog = yield* Catalog
  const sealing = yield* Sealing
  const { id, name, record: text } = request.saved
  const result = (outcome: Restored["outcome"]): Restored => ({ kind: request.saved.kind, name, outcome })
  const sealedIn = (record: A | undefined) => record === undefined ? undefined : sealedOf(record)
  const record = Option.getOrUndefined(kind.decode(text))
  const sealed = sealedIn(record)
  if (record === undefined || sealed === undefined) return yield* malformed
  const existing = sealedIn(Option.getOrUndefined(yield* catalog.value(kind, id)))
  if (existing !== undefined && (yield* Effect.isSuccess(sealing.open(existing)))) return result("kept")
  const value = yield* unlock(request, sealed)
  if (request.dryRun === true) return result("restored")
  const resealed = yield* sealing.seal(value)
  return yield* catalog.update(
    kind,
    id,
    (current) =>
      (sealedIn(current) ?? existing) === existing
        ? Result.succeed(withSealed(record, resealed, current))
        : Result.fail({ _tag: "Kept" } as const)
  ).pipe(
    Effect.andThen(Unconfirmed.report(catalog.follow(id))),
    Effect.as(result("restored")),
    Effect.catchTag("Kept", () => Effect.succeed(result("kept")))
  )
})

export const section = <A>(definition: Definition<A>): Section => ({
  kind: definition.entryKind ?? definition.kind.name,
  save: (passphrase) => save(definition, passphrase),
  restore: (request) => restore(definition, request)
})

export const secrets: Section = section({
  kind: SecretRecord.kind,
  nameOf: ({ name }) => name,
  sealedOf: ({ sealed }) => sealed,
  // A restore is never gradual.
  withSealed: ({ immediateAt: _, ...record }, sealed) => ({ ...record, sealed })
})

export const make = (sections: ReadonlyArray<Section>): Effect.Effect<SealedBackup, never, Dependencies> =>
  Effect.map(Effect.context<Dependencies>(), (context): SealedBackup => ({
    save: (passphrase) =>
      Effect.forEach(sections, ({ save }) => save(passphrase)).pipe(
        Effect.map((all) => all.flat()),
        Effect.provideContext(context)
      ),
    restore: (request) => {
      const found = sections.find(({ kind }) => kind === request.saved.kind)
      return found === undefined ? Effect.fail(malformed) : Effect.provideContext(found.restore(request), context)
    }
  }))
