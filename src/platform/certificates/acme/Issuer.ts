/** Makes one attempt to obtain a certificate, and records the outcome in the catalog.
 *
 * A node claims an order with a compare-and-swap, and every later write to the order checks that the claim still
 * holds. Only one node works on a host at a time, except during a partition. */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import { Sealing } from "../../secrets/Sealing.ts"
import * as CertificateMetrics from "../CertificateMetrics.ts"
import type { Certificate } from "../CertificateRecord.ts"
import { iso } from "../CertificateStatus.ts"
import * as Inventory from "../Inventory.ts"
import * as KeyPair from "../KeyPair.ts"
import type { OrderRecord, Placed, State } from "../OrderRecord.ts"
import * as Renewal from "../Renewal.ts"
import type { AcmeAccount } from "./AcmeAccount.ts"
import type { AcmeClient } from "./AcmeClient.ts"
import * as AcmeError from "./AcmeError.ts"
import * as AcmeOrder from "./AcmeOrder.ts"

export interface Attempt {
  readonly account: AcmeAccount
  /** The connection to the CA, or the reason why there is none. */
  readonly client: Result.Result<AcmeClient, AcmeError.AcmeError>
  /** The current time, corrected if this node's clock disagrees with the CA's. */
  readonly now: Effect.Effect<number>
  readonly directory: string
  readonly self: string
  readonly host: string
  /** The certificate that is being renewed. */
  readonly current: Certificate | undefined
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
  function*(
    { directory, host, now }: Attempt,
    issued: { readonly chain: string; readonly key: Redacted.Redacted<string> }
  ) {
    const installedAt = yield* now
    const parsed = KeyPair.parse({ chain: issued.chain, key: Redacted.value(issued.key) }, installedAt)
    if (Result.isFailure(parsed) || !parsed.success.hosts.includes(host)) {
      const defect = Result.isFailure(parsed) ? parsed.failure : "wrong host"
      const message = `the CA issued an unusable certificate (${defect})`
      return yield* new AcmeError.AcmeError({ reason: "rejected", message })
    }
    const { chain, expiresAt, issuer } = parsed.success
    const key = yield* (yield* Sealing).seal(issued.key)
    // An operator may have added a certificate while the order was in progress, or an earlier attempt may have stored
    // this one.
    yield* Inventory.updateCertificate(
      host,
      (current) =>
        current !== undefined && (current.directory === undefined || current.chain === chain)
          ? current
          : { chain, key, issuer, installedAt, expiresAt, directory }
    )
    yield* Inventory.follow(host)
    yield* Effect.annotateLogs(Effect.logInfo("obtained a certificate"), { host, issuer, expiresAt: iso(expiresAt) })
  }
)

/** Runs one attempt, and returns a `Problem` if no certificate was obtained. The effect fails only if the order record
 * cannot be written. */
export const attempt = Effect.fn("Issuer.attempt")(function*(options: Attempt) {
  const { account, directory, host, now, seen, self } = options
  const write = (from: OrderRecord | undefined, state: State) =>
    Effect.flatMap(now, (time) => Inventory.writeOrder(host, from, state, time))
  let order = yield* write(seen, { ...seen, owner: self })
  const save = (placed: Placed) => Effect.map(write(order, { ...order, placed }), (written) => order = written)
  const current = options.current?.directory === directory ? options.current.chain : undefined
  const obtain = Effect.gen(function*() {
    const acme = yield* Effect.fromResult(options.client)
    const session = { acme, account: yield* account.register(acme) }
    return yield* AcmeOrder.complete({ ...session, directory, host, current, placed: order.placed, save })
  }).pipe(Effect.tapErrorTag("AcmeError", () => account.reset))
  yield* Effect.annotateLogs(Effect.logInfo(order.placed ? "resuming a certificate order" : "ordering a certificate"), {
    host,
    directory
  })
  const result = yield* obtain.pipe(
    Effect.retry({ while: (error) => error._tag === "AcmeError" && AcmeError.isAccountLost(error), times: 1 }),
    Effect.flatMap((issued) => install(options, issued)),
    Effect.timeoutOrElse({ duration: Renewal.attemptMs, orElse: () => Effect.fail(timedOut) }),
    Effect.catchDefect((defect) => Effect.fail({ _tag: "Defect", message: AcmeError.clean(String(defect)) } as const)),
    Effect.result
  )
  if (Result.isSuccess(result)) {
    yield* count("issued")
    yield* write(order, {})
    return undefined
  }
  const error = result.failure
  // These errors come from the catalog rather than the CA, so the order can be resumed without a backoff.
  if (error._tag === "Superseded" || error._tag === "NoMaster") return yield* error
  const problem: Renewal.Problem = error._tag === "AcmeError"
    ? error
    : { reason: "unavailable", message: error.message }
  const failure = Renewal.fail(order.failure, problem, { directory, now: yield* now })
  yield* count(problem.reason)
  yield* Effect.annotateLogs(Effect.logWarning("could not obtain a certificate"), {
    host,
    cause: problem.message,
    retryAt: iso(failure.retryAt)
  })
  const placed = problem.reason === "rejected" ? undefined : order.placed
  yield* write(order, { requested: order.requested, placed, failure })
  return problem
})
