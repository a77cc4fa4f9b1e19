/** Drives a new or partly completed ACME order until its certificate is issued.
 *
 * The CA stores the order's state, and the catalog stores the order's URL and private key. Any node can therefore
 * resume the order at any step. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import { Sealing } from "../../secrets/Sealing.ts"
import * as Inventory from "../Inventory.ts"
import type { Placed } from "../OrderRecord.ts"
import * as AcmeClient from "./AcmeClient.ts"
import * as AcmeError from "./AcmeError.ts"
import * as X509 from "./X509.ts"

export interface Options<E, R> {
  readonly acme: AcmeClient.AcmeClient
  readonly account: AcmeClient.Account
  readonly directory: string
  readonly host: string
  /** The chain of the certificate that is being renewed, if the same CA issued it. */
  readonly current: string | undefined
  /** The order from an earlier attempt. */
  readonly placed: Placed | undefined
  /** Durably records progress. */
  readonly save: (placed: Placed) => Effect.Effect<unknown, E, R>
}

type Session = Pick<Options<never, never>, "acme" | "account">

const Order = Schema.Struct({
  status: Schema.String,
  authorizations: Schema.Array(Schema.String),
  finalize: Schema.String,
  certificate: Schema.optional(Schema.String),
  error: Schema.optional(Schema.Unknown)
})
type Order = typeof Order.Type

const Authorization = Schema.Struct({
  status: Schema.String,
  challenges: Schema.Array(Schema.Struct({
    type: Schema.String,
    url: Schema.String,
    status: Schema.String,
    token: Schema.optional(Schema.String),
    error: Schema.optional(Schema.Unknown)
  }))
})
type Authorization = typeof Authorization.Type

const firstPollMs = 250
const maxPollMs = 8000
/** If the CA asks for a longer wait, the attempt ends and a later one resumes the order. */
const maxWaitMs = 60_000

const rejected = (message: string) => new AcmeError.AcmeError({ reason: "rejected", message })

/** Whether the CA refused a request for a reason that concerns the order rather than the account. */
const isRefusal = (error: AcmeError.AcmeError): boolean =>
  error.reason === "rejected" && !AcmeError.isAccountLost(error)

const read = <A>({ account, acme }: Session, url: string, schema: Schema.Codec<A>) =>
  acme.post(account, { url }, schema)

/** Reads a resource until `isDone`, waiting at least as long as each response asks. The caller sets the deadline. */
const poll = Effect.fnUntraced(function*<A>(
  again: Effect.Effect<AcmeClient.Reply<A>, AcmeError.AcmeError>,
  isDone: (value: A) => boolean,
  firstRetryAfterMs?: number
) {
  let retryAfterMs = firstRetryAfterMs
  for (let delayMs = firstPollMs;; delayMs = Math.min(delayMs * 2, maxPollMs)) {
    if (retryAfterMs !== undefined && retryAfterMs > maxWaitMs) {
      const message = "the CA needs more time to complete the order"
      return yield* new AcmeError.AcmeError({ reason: "unavailable", message, retryAfterMs })
    }
    yield* Effect.sleep(Math.max(delayMs, retryAfterMs ?? 0))
    const reply = yield* again
    if (isDone(reply.value)) return reply.value
    retryAfterMs = reply.retryAfterMs
  }
})

const challengeOf = ({ challenges }: Authorization) => challenges.find(({ type }) => type === "http-01")

/** Whether validation has failed. Smallstep's CA, which Caddy embeds, records the failure only on the challenge and
 * leaves the order pending. A challenge that is still `processing` is being retried by the CA. */
const hasFailed = (authorization: Authorization): boolean => {
  if (authorization.status !== "pending") return authorization.status !== "valid"
  const { error, status } = challengeOf(authorization) ?? {}
  return status === "invalid" || (status === "pending" && error !== undefined && error !== null)
}

/** Returns the earlier order, unless it has failed, expired or belongs to another account. */
const resume = Effect.fnUntraced(function*<E, R>(options: Options<E, R>) {
  const { directory, placed } = options
  if (placed?.directory !== directory) return undefined
  const key = yield* Effect.option((yield* Sealing).open(placed.key))
  if (Option.isNone(key)) return undefined
  const reply = yield* read(options, placed.url, Order)
  const { authorizations: [url], status } = reply.value
  if (status === "invalid") return undefined
  if (status === "pending" && url !== undefined && hasFailed((yield* read(options, url, Authorization)).value)) {
    return undefined
  }
  return { reply, placed, key: key.value }
}, Effect.catchIf(isRefusal, () => Effect.undefined))

const place = Effect.fnUntraced(function*<E, R>({ account, acme, current, directory, host, save }: Options<E, R>) {
  const key = yield* AcmeClient.generateKey
  const sealed = yield* (yield* Sealing).seal(key)
  const create = (more: object) =>
    acme.post(account, {
      url: acme.directory.newOrder,
      payload: { identifiers: [{ type: "dns", value: host }], ...more }
    }, Order)
  const replaces = current === undefined || acme.directory.renewalInfo === undefined
    ? undefined
    : X509.identify(current)
  // The CA refuses `replaces` if the certificate belongs to another account, or another order already replaces it.
  const reply = yield* replaces === undefined
    ? create({})
    : Effect.catchIf(create({ replaces }), isRefusal, () => create({}))
  const placed: Placed = { directory, url: reply.url, key: sealed }
  yield* save(placed)
  return { reply, placed, key }
})

/** Publishes the challenge on every node before requesting validation, because the CA may connect to any node. */
const validate = Effect.fnUntraced(function*<E, R>(options: Options<E, R>, url: string, placed: Placed) {
  const { account, acme, host, save } = options
  const again = read(options, url, Authorization)
  let { retryAfterMs, value: authorization } = yield* again
  if (authorization.status === "pending") {
    const challenge = challengeOf(authorization)
    if (challenge?.token === undefined) return yield* rejected(`the CA does not offer an HTTP-01 challenge for ${host}`)
    const { token } = challenge
    yield* save({ ...placed, challenge: { token, response: AcmeClient.keyAuthorization(account, token) } })
    yield* Effect.repeat(Inventory.followActive(host), {
      until: (unconfirmed) => unconfirmed.length === 0,
      schedule: Schedule.spaced("1 second"),
      times: 2
    })
    if (challenge.status === "pending") {
      retryAfterMs = (yield* acme.post(account, { url: challenge.url, payload: {} }, Schema.Unknown)).retryAfterMs
    }
    authorization = yield* poll(again, (next) => next.status === "valid" || hasFailed(next), retryAfterMs)
  }
  if (hasFailed(authorization)) return yield* AcmeError.fromValidation(host, challengeOf(authorization)?.error)
})

/** Returns the certificate chain and its private key. */
export const complete = Effect.fnUntraced(function*<E, R>(options: Options<E, R>) {
  const { account, acme, host } = options
  const { key, placed, reply } = (yield* resume(options)) ?? (yield* place(options))
  const again = read(options, placed.url, Order)
  let { retryAfterMs, value: order } = reply
  if (order.status === "pending") {
    for (const url of order.authorizations) yield* validate(options, url, placed)
    order = yield* poll(again, ({ status }) => status !== "pending")
  }
  if (order.status === "ready") {
    const finalized = yield* acme.post(account, {
      url: order.finalize,
      payload: { csr: X509.createRequest(host, key) }
    }, Order)
    order = finalized.value
    retryAfterMs = finalized.retryAfterMs
  }
  if (order.status === "processing") order = yield* poll(again, ({ status }) => status !== "processing", retryAfterMs)
  if (order.status !== "valid" || order.certificate === undefined) {
    return yield* rejected(`the CA did not issue the certificate (${AcmeError.detailOf(order.error)})`)
  }
  return { chain: (yield* read(options, order.certificate, Schema.String)).value, key }
})
