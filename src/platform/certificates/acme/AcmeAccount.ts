/** Creates the cluster's ACME account on first use. Every node uses the same account key, so any node can finish an
 * order that another node placed. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import { Catalog } from "../../catalog/Catalog.ts"
import { Sealing } from "../../secrets/Sealing.ts"
import * as AccountRecord from "../AccountRecord.ts"
import * as Inventory from "../Inventory.ts"
import * as AcmeClient from "./AcmeClient.ts"

/** Loads the account key. If the stored key cannot be decrypted, a new key replaces it. This loses only the old
 * account's pending orders. */
const loadKey = Effect.fnUntraced(function*(directory: string) {
  const catalog = yield* Catalog
  const sealing = yield* Sealing
  const name = yield* Inventory.recordName(directory)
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
  return {
    /** Registers the key, unless this node already has. For a known key, the CA returns the existing account. */
    register: Effect.fnUntraced(function*(acme: AcmeClient.AcmeClient) {
      const key = yield* loadKey(settings.directory)
      if (registered !== undefined && Redacted.value(registered.key) === Redacted.value(key)) return registered
      const contact = [`mailto:${settings.email}`]
      const request = { url: acme.directory.newAccount, payload: { termsOfServiceAgreed: true, contact } }
      const { status, url } = yield* acme.post({ key }, request, Schema.Unknown)
      if (status === 200) yield* acme.post({ key, url }, { url, payload: { contact } }, Schema.Unknown)
      return registered = { key, url }
    }, lock.withPermits(1)),
    /** Makes the next `register` contact the CA, in case it no longer recognizes the account. */
    reset: Effect.sync(() => {
      registered = undefined
    })
  }
}

export type AcmeAccount = ReturnType<typeof make>
