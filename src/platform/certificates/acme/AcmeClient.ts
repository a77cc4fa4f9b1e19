/** Reads an ACME directory and sends signed requests to its CA (RFC 8555, section 6). */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import * as Crypto from "node:crypto"
import * as Renewal from "../Renewal.ts"
import * as AcmeError from "./AcmeError.ts"
import * as AcmeTransport from "./AcmeTransport.ts"

export interface Settings extends AcmeTransport.Settings {
  readonly email: string
  /** Replaces HTTP, for a simulated CA. */
  readonly send?: (request: AcmeTransport.Request) => Effect.Effect<AcmeError.Response, AcmeError.AcmeError>
}

export interface Account {
  readonly key: Redacted.Redacted<string>
  /** Undefined until the account has been registered. */
  readonly url?: string | undefined
}

const Directory = Schema.Struct({
  newNonce: Schema.String,
  newAccount: Schema.String,
  newOrder: Schema.String,
  renewalInfo: Schema.optional(Schema.String)
})

export interface Reply<A> {
  readonly value: A
  readonly status: number
  /** The URL of the resource that was created, or else of the request. */
  readonly url: string
  readonly retryAfterMs: number | undefined
}

export interface AcmeClient {
  readonly directory: typeof Directory.Type
  /** The CA's time minus this node's, or 0 if the clocks roughly agree. */
  readonly skewMs: number
  readonly get: <A>(url: string, schema: Schema.Codec<A>) => Effect.Effect<Reply<A>, AcmeError.AcmeError>
  /** A request without a payload reads the resource. */
  readonly post: <A>(
    account: Account,
    request: { readonly url: string; readonly payload?: object },
    schema: Schema.Codec<A>
  ) => Effect.Effect<Reply<A>, AcmeError.AcmeError>
}

const maxNonceRetries = 5

export const generateKey: Effect.Effect<Redacted.Redacted<string>> = Effect.sync(() => {
  const { privateKey } = Crypto.generateKeyPairSync("ec", { namedCurve: "P-256" })
  return Redacted.make(privateKey.export({ type: "pkcs8", format: "pem" }))
})

/** Returns the public key, with its fields in the order that a thumbprint requires (RFC 7638). */
const publicKey = ({ key }: Account): object => {
  const { crv, kty, x, y } = Crypto.createPublicKey(Redacted.value(key)).export({ format: "jwk" })
  return { crv, kty, x, y }
}

/** Returns the text that proves to the CA that this account controls a host. */
export const keyAuthorization = (account: Account, token: string): string =>
  `${token}.${Crypto.hash("sha256", Formatter.formatJson(publicKey(account)), "base64url")}`

const encode = (value: object): string => Buffer.from(Formatter.formatJson(value)).toString("base64url")

const sign = (account: Account, header: object, payload: object | undefined): object => {
  const signer = account.url === undefined ? { jwk: publicKey(account) } : { kid: account.url }
  const signed = { protected: encode({ alg: "ES256", ...header, ...signer }), payload: payload ? encode(payload) : "" }
  const key = { key: Redacted.value(account.key), dsaEncoding: "ieee-p1363" } as const
  const signature = Crypto.sign("sha256", Buffer.from(`${signed.protected}.${signed.payload}`), key)
  return { ...signed, signature: signature.toString("base64url") }
}

/** Fetches the directory. Closing the scope aborts any request in progress. */
export const connect = Effect.fnUntraced(function*(settings: Settings) {
  const send = settings.send ?? (yield* AcmeTransport.make(settings))
  const read = Effect.fnUntraced(function*<A>(url: string, response: AcmeError.Response, schema: Schema.Codec<A>) {
    const { data, headers, status } = response
    const now = yield* Clock.currentTimeMillis
    if (status >= 400) return yield* AcmeError.fromResponse(response, now)
    if (!Schema.is(schema)(data)) {
      return yield* AcmeTransport.unavailable(settings.directory)(`unexpected response from ${url}`)
    }
    const location = typeof headers["location"] === "string" ? URL.parse(headers["location"], url)?.href : undefined
    return { value: data, status, url: location ?? url, retryAfterMs: AcmeError.retryAfterOf(response, now) }
  })
  const first = yield* send({ url: settings.directory, method: "GET" })
  const { value: directory } = yield* read(settings.directory, first, Directory)
  const skewMs = (AcmeError.parseDate(first.headers["date"]) ?? NaN) - (yield* Clock.currentTimeMillis)
  let nonce: unknown
  const client: AcmeClient = {
    directory,
    skewMs: Math.abs(skewMs) > Renewal.maxSkewMs ? skewMs : 0,
    get: (url, schema) => Effect.flatMap(send({ url, method: "GET" }), (response) => read(url, response, schema)),
    post: (account, { payload, url }, schema) =>
      Effect.gen(function*() {
        if (nonce === undefined) {
          const fresh = yield* send({ url: directory.newNonce, method: "HEAD" })
          yield* read(directory.newNonce, fresh, Schema.Unknown)
          nonce = fresh.headers["replay-nonce"]
        }
        const response = yield* send({ url, method: "POST", data: sign(account, { nonce, url }, payload) })
        nonce = response.headers["replay-nonce"]
        return yield* read(url, response, schema)
      }).pipe(Effect.retry({ while: ({ type }) => type === "badNonce", times: maxNonceRetries }))
  }
  return client
})
