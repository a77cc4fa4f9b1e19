/** Drives a new or partly completed ACME order until its certificate is issued.
 *
 * The CA stores the order's state, and the catalog stores the order's URL and private key. Any node can therefore
 * resume the order at any step. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Schedule from "effect/Schedule"
import { Sealing } from "../../secrets/Sealing.ts"
import * as Inventory from "../Inventory.ts"
import type { Placed } from "../OrderRecord.ts"
import * as AcmeClient from "./AcmeClient.ts"
import * as AcmeError from "./AcmeError.ts"

export interface Options<E, R> {
  readonly acme: AcmeClient.AcmeClient
  readonly directory: string
  readonly host: string
  /** The order from an earlier attempt. */
  readonly placed: Placed | undefined
  /** Durably records progress. */
  readonly save: (placed: Placed) => Effect.Effect<unknown, E, R>
}

const firstPollMs = 250
const maxPollMs = 8000
const maxCommonNameLength = 64

const rejected = (message: string) => new AcmeError.AcmeError({ reason: "rejected", message })

/** Returns the earlier order, unless it has failed, expired or belongs to another account. */
const resume = Effect.fnUntraced(function*<E, R>({ acme, directory, placed }: Options<E, R>) {
  if (placed?.directory !== directory) return undefined
  const key = yield* Effect.option((yield* Sealing).open(placed.key))
  if (Option.isNone(key)) return undefined
  const order = yield* acme((client) => client.getOrder({ url: placed.url } as AcmeClient.Order)).pipe(
    Effect.catchIf(({ reason }) => reason === "rejected", () => Effect.undefined)
  )
  return order === undefined || order.status === "invalid" ? undefined : { order, placed, key: key.value }
})

const place = Effect.fnUntraced(function*<E, R>({ acme, directory, host, save }: Options<E, R>) {
  const key = yield* AcmeClient.generateKey
  const sealed = yield* (yield* Sealing).seal(key)
  const order = yield* acme((client) => client.createOrder({ identifiers: [{ type: "dns", value: host }] }))
  const placed: Placed = { directory, url: order.url, key: sealed }
  yield* save(placed)
  return { order, placed, key }
})

/** Polls until the order leaves its current status. The caller sets the deadline. */
const awaitChange = Effect.fnUntraced(function*(acme: AcmeClient.AcmeClient, order: AcmeClient.Order) {
  for (let delayMs = firstPollMs;; delayMs = Math.min(delayMs * 2, maxPollMs)) {
    yield* Effect.sleep(delayMs)
    const current = yield* acme((client) => client.getOrder(order))
    if (current.status !== order.status) return current
  }
})

const findChallenge = (acme: AcmeClient.AcmeClient, order: AcmeClient.Order) =>
  Effect.map(acme((client) => client.getAuthorizations(order)), ([authorization]) => {
    const challenge = authorization?.challenges.find(({ type }) => type === "http-01")
    return { challenge, isPending: authorization?.status === "pending" }
  })

/** Publishes the challenge on every node before requesting validation, because the CA may connect to any node. */
const validate = Effect.fnUntraced(
  function*<E, R>({ acme, host, save }: Options<E, R>, order: AcmeClient.Order, placed: Placed) {
    const { challenge, isPending } = yield* findChallenge(acme, order)
    if (isPending) {
      if (challenge === undefined) return yield* rejected(`the CA does not offer an HTTP-01 challenge for ${host}`)
      const response = yield* acme((client) => client.getChallengeKeyAuthorization(challenge))
      yield* save({ ...placed, challenge: { token: challenge.token, response } })
      yield* Effect.repeat(Inventory.follow(host), {
        until: (unconfirmed) => unconfirmed.length === 0,
        schedule: Schedule.spaced("1 second"),
        times: 2
      })
      if (challenge.status === "pending") yield* acme((client) => client.completeChallenge(challenge))
    }
    const validated = yield* awaitChange(acme, order)
    if (validated.status !== "invalid") return validated
    return yield* AcmeError.fromValidation(
      host,
      (yield* findChallenge(acme, order)).challenge?.error ?? validated.error
    )
  }
)

/** Returns the certificate chain and its private key. */
export const complete = Effect.fnUntraced(function*<E, R>(options: Options<E, R>) {
  const { acme, host } = options
  const { key, order: opened, placed } = (yield* resume(options)) ?? (yield* place(options))
  const validated = opened.status === "pending" ? yield* validate(options, opened, placed) : opened
  const names = { altNames: [host], ...(host.length <= maxCommonNameLength && { commonName: host }) }
  const finalized = validated.status !== "ready" ?
    validated :
    yield* acme((client, { crypto }) =>
      crypto.createCsr(names, Redacted.value(key)).then(([, request]) => client.finalizeOrder(validated, request))
    )
  const order = finalized.status === "processing" ? yield* awaitChange(acme, finalized) : finalized
  if (order.status !== "valid") {
    return yield* rejected(`the CA did not issue the certificate (${AcmeError.detailOf(order.error)})`)
  }
  return { chain: yield* acme((client) => client.getCertificate(order)), key }
})
