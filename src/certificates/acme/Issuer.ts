/** Makes one attempt to obtain a certificate, and records the outcome in the catalog.
 *
 * A node claims an order with a compare-and-swap, and every later write to the order checks that the claim still
 * holds. Only one node works on a host at a time, except during a partition. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import { Sealing } from "../../secrets/Sealing.ts"
import * as CertificateMetrics from "../CertificateMetrics.ts"
import { iso } from "../CertificateStatus.ts"
import * as Inventory from "../Inventory.ts"
import * as KeyPair from "../KeyPair.ts"
import type { OrderRecord, Placed } from "../OrderRecord.ts"
import * as Renewal from "../Renewal.ts"
import type { AcmeAccount } from "./AcmeAccount.ts"
import * as AcmeError from "./AcmeError.ts"
import * as AcmeOrder from "./AcmeOrder.ts"

export interface Attempt {
  readonly account: AcmeAccount
  readonly directory: string
  readonly self: string
  readonly host: string
  /** The order record that the caller read when it decided to start this attempt. */
  readonly seen: OrderRecord | undefined
}

const timedOut = new AcmeError.AcmeError({
  reason: "unavailable",
  message: "timed out waiting for the CA to complete the order"
})

const count = (outcome: "issued" | Renewal.Problem["reason"]) =>
  Metric.update(Metric.withAttributes(CertificateMetrics.orders, { outcome }), 1)

const install = Effect.fnUntraced(
  function*({ directory, host }: Attempt, issued: { readonly chain: string; readonly key: Redacted.Redacted<string> }) {
    const installedAt = yield* Clock.currentTimeMillis
    const parsed = KeyPair.parse({ chain: issued.chain, key: Redacted.value(issued.key) }, installedAt)
    if (Result.isFailure(parsed) || !parsed.success.hosts.includes(host)) {
      const message = `the CA issued an unusable certificate (${
        Result.isFailure(parsed) ? parsed.failure : "wrong host"
      })`
      return yield* new AcmeError.AcmeError({ reason: "rejected", message })
    }
    const { chain, expiresAt, issuer } = parsed.success
    const key = yield* (yield* Sealing).seal(issued.key)
    // An operator may have added a certificate while the order was in progress.
    yield* Inventory.updateCertificate(host, (current) =>
      current !== undefined && current.directory === undefined
        ? current
        : { chain, key, issuer, installedAt, expiresAt, directory })
    yield* Inventory.follow(host)
    yield* Effect.annotateLogs(Effect.logInfo("obtained a certificate"), { host, issuer, expiresAt: iso(expiresAt) })
  }
)

/** Runs one attempt, and returns a `Problem` if no certificate was obtained. The effect fails only if the order record
 * cannot be written. */
export const attempt = Effect.fn("Issuer.attempt")(function*(options: Attempt) {
  const { account, directory, host, seen, self } = options
  let order = yield* Inventory.writeOrder(host, seen, { ...seen, owner: self })
  const save = (placed: Placed) =>
    Effect.map(Inventory.writeOrder(host, order, { ...order, placed }), (written) => order = written)
  yield* Effect.annotateLogs(Effect.logInfo(order.placed ? "resuming a certificate order" : "ordering a certificate"), {
    host,
    directory
  })
  const result = yield* account.connect.pipe(
    Effect.flatMap((acme) => AcmeOrder.complete({ acme, directory, host, placed: order.placed, save })),
    Effect.flatMap((issued) => install(options, issued)),
    Effect.scoped,
    Effect.timeoutOrElse({ duration: Renewal.attemptMs, orElse: () => Effect.fail(timedOut) }),
    Effect.catchDefect((defect) => Effect.fail({ _tag: "Defect", message: AcmeError.clean(String(defect)) } as const)),
    Effect.result
  )
  if (Result.isSuccess(result)) {
    yield* count("issued")
    yield* Inventory.writeOrder(host, order, {})
    return undefined
  }
  const error = result.failure
  // These errors come from the catalog rather than the CA, so the order can be resumed without a backoff.
  if (error._tag === "Superseded" || error._tag === "NoMaster") return yield* error
  if (error._tag === "AcmeError" && error.type === "accountDoesNotExist") yield* account.reset
  const problem: Renewal.Problem = error._tag === "AcmeError"
    ? error
    : { reason: "unavailable", message: error.message }
  const failure = Renewal.fail(order.failure, problem, { directory, now: yield* Clock.currentTimeMillis })
  yield* count(problem.reason)
  yield* Effect.annotateLogs(Effect.logWarning("could not obtain a certificate"), {
    host,
    cause: problem.message,
    retryAt: iso(failure.retryAt)
  })
  const placed = problem.reason === "rejected" ? undefined : order.placed
  yield* Inventory.writeOrder(host, order, { requested: order.requested, placed, failure })
  return problem
})
