/** Wraps `acme-client` in effects. The package is loaded when the first order is placed. */
import type * as Acme from "acme-client"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
// oxlint-disable-next-line effecttsgo/node-builtin-import -- the library needs PEM keys
import * as Crypto from "node:crypto"
// oxlint-disable-next-line effecttsgo/node-builtin-import -- the library needs a Node.js agent
import * as Https from "node:https"
import * as Tls from "node:tls"
import * as InstalledPackage from "../../os/InstalledPackage.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as AcmeError from "./AcmeError.ts"

export interface Settings {
  readonly email: string
  readonly directory: string
  /** PEM certificates to trust in addition to Node's. */
  readonly ca?: string | undefined
  readonly proxyEnv?: Https.AgentOptions["proxyEnv"]
}

export interface Account {
  readonly key: Redacted.Redacted<string>
  /** Undefined until the account has been registered. */
  readonly url?: string | undefined
}

export type Order = Acme.Order

/** Calls the library, and fails with the CA's explanation. */
export type AcmeClient = <A>(
  call: (client: Acme.Client, acme: typeof Acme) => Promise<A>
) => Effect.Effect<A, AcmeError.AcmeError>

/** The library's HTTP layer, which its type declarations omit. */
interface Transport {
  request: (url: string, method: string, options?: object) => Promise<AcmeError.Response>
}

const requestTimeoutMs = 30_000
const maxResponseBytes = 1024 * 1024

export const generateKey: Effect.Effect<Redacted.Redacted<string>> = Effect.sync(() => {
  const { privateKey } = Crypto.generateKeyPairSync("ec", { namedCurve: "P-256" })
  return Redacted.make(privateKey.export({ type: "pkcs8", format: "pem" }))
})

const unavailable = (directory: string, cause: unknown): AcmeError.AcmeError => {
  const isUntrusted = /SELF_SIGNED|UNABLE_TO_(GET_ISSUER|VERIFY)/.test(SystemError.codeOf(cause) ?? "")
  const detail = AcmeError.clean(cause instanceof Error ? cause.message : String(cause)) || SystemError.codeOf(cause)
  const advice = isUntrusted ? "; to trust a private CA, pass its root certificate with --acme-ca" : ""
  return new AcmeError.AcmeError({
    reason: "unavailable",
    message: `cannot use the CA at ${directory} (${detail})${advice}`
  })
}

/** Closing the scope aborts any request in progress. */
export const make = Effect.fnUntraced(function*({ ca, directory, proxyEnv }: Settings, account: Account) {
  const clock = yield* Clock.Clock
  const signal = yield* Effect.abortSignal
  const toError = (cause: unknown) => Schema.is(AcmeError.AcmeError)(cause) ? cause : unavailable(directory, cause)
  const acme = yield* Effect.try({ try: () => InstalledPackage.load("acme-client") as typeof Acme, catch: toError })
  const httpsAgent = yield* Effect.acquireRelease(
    Effect.try({
      try: () => new Https.Agent({ keepAlive: true, proxyEnv, ca: ca && [ca, ...Tls.getCACertificates()] }),
      catch: toError
    }),
    (agent) => Effect.sync(() => agent.destroy())
  )
  const client = new acme.Client({
    directoryUrl: directory,
    accountKey: Redacted.value(account.key),
    ...(account.url === undefined ? {} : { accountUrl: account.url })
  })
  // The library's own settings are global, its retries sleep for as long as the CA asks, and its errors omit the
  // problem type and `Retry-After`. Wrapping its requests solves all three.
  const transport: Transport = Reflect.get(client, "http")
  const request = transport.request.bind(transport)
  const limits = { timeout: requestTimeoutMs, maxContentLength: maxResponseBytes, retryAttempt: Infinity }
  transport.request = (url, method, options) =>
    request(url, method, { ...options, ...limits, httpsAgent, proxy: false, signal }).then((response) => {
      const error = response.status < 400
        ? undefined
        : AcmeError.fromResponse(response, clock.currentTimeMillisUnsafe())
      if (error === undefined || error.type === "badNonce") return response // The library retries with a new nonce.
      throw error
    })
  const run: AcmeClient = (call) => Effect.tryPromise({ try: () => call(client, acme), catch: toError })
  return run
})
