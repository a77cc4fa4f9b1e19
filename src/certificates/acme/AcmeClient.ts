/** Wraps `acme-client` in effects. The package is loaded when the first order is placed. */
import type * as Acme from "acme-client"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Redacted from "effect/Redacted"
import * as Crypto from "node:crypto"
import * as InstalledPackage from "../../os/InstalledPackage.ts"
import type { AcmeError } from "./AcmeError.ts"
import * as AcmeTransport from "./AcmeTransport.ts"

export interface Settings extends AcmeTransport.Settings {
  readonly email: string
}

export interface Account {
  readonly key: Redacted.Redacted<string>
  /** Undefined until the account has been registered. */
  readonly url?: string | undefined
}

export type Order = Acme.Order

/** Calls `acme-client`. A failure includes the CA's error message. */
export type AcmeClient = <A>(
  call: (client: Acme.Client, acme: typeof Acme) => Promise<A>
) => Effect.Effect<A, AcmeError>

export const generateKey: Effect.Effect<Redacted.Redacted<string>> = Effect.sync(() => {
  const { privateKey } = Crypto.generateKeyPairSync("ec", { namedCurve: "P-256" })
  return Redacted.make(privateKey.export({ type: "pkcs8", format: "pem" }))
})

/** Closing the scope aborts any request in progress. */
export const make = Effect.fnUntraced(function*(settings: Settings, account: Account) {
  const toError = AcmeTransport.unavailable(settings.directory)
  const acme = yield* Effect.try({ try: () => InstalledPackage.load("acme-client") as typeof Acme, catch: toError })
  const send = yield* AcmeTransport.make(settings)
  const runPromise = yield* FiberSet.makeRuntimePromise()
  const client = new acme.Client({
    directoryUrl: settings.directory,
    accountKey: Redacted.value(account.key),
    ...(account.url === undefined ? {} : { accountUrl: account.url })
  })
  // Replace the library's HTTP client. The built-in client uses global settings, cannot be interrupted while it
  // retries, and omits the problem type and `Retry-After` from its errors.
  Reflect.get(client, "http").request = (url: string, method: string, options?: { readonly data?: unknown }) =>
    runPromise(send({ url, method, data: options?.data }))
  const run: AcmeClient = (call) => Effect.tryPromise({ try: () => call(client, acme), catch: toError })
  return run
})
