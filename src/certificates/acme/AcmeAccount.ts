/** Creates the cluster's ACME account on first use. Every node uses the same account key, so any node can finish an
 * order that another node placed. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Semaphore from "effect/Semaphore"
import { Catalog } from "../../catalog/Catalog.ts"
import { Sealing } from "../../secrets/Sealing.ts"
import * as AccountRecord from "../AccountRecord.ts"
import * as Inventory from "../Inventory.ts"
import * as AcmeClient from "./AcmeClient.ts"

/** Loads the account key. If the stored key cannot be decrypted, a new key replaces it. This loses only the old
 * account's pending orders. */
const loadKey = Effect.fnUntraced(function*(directory: string) {
  const [catalog, sealing, name] = [yield* Catalog, yield* Sealing, yield* Inventory.recordName(directory)]
  const stored = Option.getOrUndefined(yield* catalog.value(AccountRecord.kind, name))?.key
  const existing = stored === undefined ? Option.none() : yield* Effect.option(sealing.open(stored))
  if (Option.isSome(existing)) return existing.value
  const key = yield* sealing.seal(yield* AcmeClient.generateKey)
  const written = yield* catalog.update(
    AccountRecord.kind,
    name,
    (current) => Result.succeed(current === undefined || current.key === stored ? { directory, key } : current)
  )
  return yield* sealing.open(written.key)
})

export const make = (settings: AcmeClient.Settings) => {
  const lock = Semaphore.makeUnsafe(1)
  let registered: AcmeClient.Account | undefined

  /** If the key is already registered, the CA returns the existing account and updates the contact address. */
  const register = Effect.gen(function*() {
    const key = yield* loadKey(settings.directory)
    if (registered !== undefined && Redacted.value(registered.key) === Redacted.value(key)) return registered
    const acme = yield* AcmeClient.make(settings, { key })
    const request = { termsOfServiceAgreed: true, contact: [`mailto:${settings.email}`] }
    const url = yield* acme((client) => client.createAccount(request).then(() => client.getAccountUrl()))
    return registered = { key, url }
  }).pipe(Effect.scoped, lock.withPermits(1))

  return {
    connect: Effect.flatMap(register, (account) => AcmeClient.make(settings, account)),
    /** Makes the next `connect` register again, in case the CA no longer recognizes the account. */
    reset: Effect.sync(() => {
      registered = undefined
    })
  }
}

export type AcmeAccount = ReturnType<typeof make>
