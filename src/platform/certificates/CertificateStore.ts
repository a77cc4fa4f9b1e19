/** Lists, adds, renews and removes certificates on behalf of an operator. No operation returns a private key. */
import * as Clock from "effect/Clock"
import type * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import type * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { NoMaster } from "../../library/cluster/ClusterError.ts"
import { Catalog, Invalid, type NotDurable } from "../catalog/Catalog.ts"
import * as Unconfirmed from "../catalog/Unconfirmed.ts"
import { type SealError, Sealing } from "../secrets/Sealing.ts"
import type { Certificate } from "./CertificateRecord.ts"
import type { Add, Added, Listed } from "./CertificateSchemas.ts"
import * as CertificateStatus from "./CertificateStatus.ts"
import * as HostName from "./HostName.ts"
import * as Inventory from "./Inventory.ts"
import * as KeyPair from "./KeyPair.ts"
import * as OrderRecord from "./OrderRecord.ts"
import * as Renewal from "./Renewal.ts"

const maxManualHosts = 5000

/** The host has no certificate, or its certificate cannot be renewed now. Nothing changed. */
export class CertificateError extends Schema.TaggedError<CertificateError>()("CertificateError", {
  reason: Schema.Literals(["no-certificate", "not-renewable"]),
  message: Schema.String
}) {}

/** The parts of the node's configuration that determine whether it serves HTTPS. */
export interface Options {
  readonly acme?: object | undefined
  readonly publicTls?: object | undefined
  readonly adminDomain?: string | undefined
}

type HostError = CertificateError | Invalid | NotDurable | NoMaster

export interface CertificateStore {
  /** Empty if the cluster does not handle HTTPS, for example because it runs behind a proxy. */
  readonly list: Effect.Effect<ReadonlyArray<Listed>>
  /** Like `list`, for a cluster in which no node has ACME settings, so that its unfinished orders are leftovers. */
  readonly listWithoutOrders: Effect.Effect<ReadonlyArray<Listed>>
  /** Installs a certificate. It replaces the current certificate of each host that it covers.
   * Retrying is safe. */
  readonly add: (pem: Add) => Effect.Effect<Added, Invalid | SealError>
  /** Removes a host's certificate and returns the canonical host name. */
  readonly remove: (host: string) => Effect.Effect<string, HostError>
  /** Requests a new ACME certificate, skipping the backoff. Returns the canonical host name without waiting for the
   * order to complete. */
  readonly renew: (host: string) => Effect.Effect<string, HostError>
}

export type Dependencies = Catalog | Sealing | Digest.Digest

const orInvalid = <A>(result: Result.Result<A, string>): Effect.Effect<A, Invalid> =>
  Effect.mapError(Effect.fromResult(result), (detail) => new Invalid({ detail }))

const list = Effect.fnUntraced(function*({ acme, adminDomain, publicTls }: Options, hasOrders: boolean) {
  const hasAcme = acme !== undefined
  const stored = yield* Inventory.read(adminDomain)
  const now = yield* Clock.currentTimeMillis
  // Only nodes with ACME settings delete abandoned orders, and there may be none left.
  const orders = [...stored.orders].filter(([, order]) => hasAcme || (hasOrders && !Renewal.isAbandoned(order, now)))
  const snapshot = { ...stored, orders: new Map(orders) }
  const isOrdering = [...snapshot.orders.values()].some((order) => !OrderRecord.isOver(order))
  if (!hasAcme && publicTls === undefined && !isOrdering && snapshot.certificates.size === 0) return []
  const sealing = yield* Sealing
  const unreadable = new Set<Certificate>()
  for (const certificate of snapshot.certificates.values()) {
    if (!(yield* Effect.isSuccess(sealing.open(certificate.key)))) unreadable.add(certificate)
  }
  return CertificateStatus.list(snapshot, { now, hasAcme, unreadable })
})

const add = Effect.fn("Certificates.add")(function*(pem: Add) {
  const installedAt = yield* Clock.currentTimeMillis
  const { chain, expiresAt, hosts, issuer, key, validFrom } = yield* orInvalid(KeyPair.parse(pem, installedAt))
  if (validFrom > installedAt) {
    return yield* new Invalid({
      detail: `the certificate is not valid until ${CertificateStatus.iso(validFrom)}: try again once it is valid`
    })
  }
  const manual = [...(yield* Inventory.read(undefined)).certificates].filter(([, each]) => each.directory === undefined)
  if (new Set([...manual.map(([host]) => host), ...hosts]).size > maxManualHosts) {
    return yield* new Invalid({
      detail: `manually added certificates are limited to ${maxManualHosts} hosts: remove a certificate first`
    })
  }
  const certificate = { chain, key: yield* (yield* Sealing).seal(Redacted.make(key)), issuer, installedAt, expiresAt }
  yield* Effect.forEach(hosts, (host) => Inventory.updateCertificate(host, () => certificate), { concurrency: 8 })
  yield* Effect.annotateLogs(Effect.logInfo("a certificate was added"), { hosts: hosts.join(", ") })
  const pending = yield* Effect.forEach(hosts, Inventory.follow, { concurrency: "unbounded" })
  return { hosts, expiresAt: CertificateStatus.iso(expiresAt), pending: [...new Set(pending.flat())] }
})

const remove = Effect.fn("Certificates.remove")(function*(text: string) {
  const host = yield* orInvalid(HostName.parse(text))
  yield* (yield* Catalog).refresh
  if (!(yield* Inventory.read(undefined)).certificates.has(host)) {
    const message = `no certificate found with the exact name ${host}; see \`shoal cert list\``
    return yield* new CertificateError({ reason: "no-certificate", message })
  }
  yield* Inventory.updateCertificate(host, () => undefined)
  yield* Effect.annotateLogs(Effect.logInfo("a certificate was removed"), { host })
  yield* Unconfirmed.report(Inventory.follow(host))
  return host
})

const explainNotRenewable = (snapshot: Renewal.Snapshot, host: string, now: number): string | undefined => {
  if (!snapshot.wanted.has(host)) return `no domain uses it; add one with \`shoal domains add '${host}' FUNCTION\``
  if (HostName.isWildcard(host) || HostName.isLocal(host)) {
    return "wildcard and .localhost certificates are not issued automatically; install yours with `shoal cert add`"
  }
  if (!Renewal.isAutomatic(snapshot, host)) {
    return "its certificate was added manually; replace it with `shoal cert add`, or run `shoal cert remove` to use ACME"
  }
  const until = Renewal.limitedUntil(snapshot.orders.get(host)?.failure, now)
  return until > now ? `the CA does not allow another attempt until ${CertificateStatus.iso(until)}` : undefined
}

const renew = Effect.fn("Certificates.renew")(function*({ acme, adminDomain }: Options, text: string) {
  const host = yield* orInvalid(HostName.parse(text))
  yield* (yield* Catalog).refresh
  const snapshot = yield* Inventory.read(adminDomain)
  const now = yield* Clock.currentTimeMillis
  const problem = acme ? explainNotRenewable(snapshot, host, now) : "this node was started without --acme-email"
  if (problem !== undefined) {
    return yield* new CertificateError({ reason: "not-renewable", message: `cannot renew ${host}: ${problem}` })
  }
  const order = snapshot.orders.get(host)
  if (order?.owner !== undefined) return host
  const failure = order?.failure && { ...order.failure, retryAt: now }
  // A conflict means that a node has just started the order.
  yield* Effect.catchTag(
    Inventory.writeOrder(host, order, { requested: true, placed: order?.placed, failure }, now),
    "Superseded",
    () => Effect.void
  )
  return host
})

export const make = (options: Options): Effect.Effect<CertificateStore, never, Dependencies> =>
  Effect.map(Effect.context<Dependencies>(), (context): CertificateStore => ({
    list: Effect.provideContext(list(options, true), context),
    listWithoutOrders: Effect.provideContext(list(options, false), context),
    add: (pem) => Effect.provideContext(add(pem), context),
    remove: (host) => Effect.provideContext(remove(host), context),
    renew: (host) => Effect.provideContext(renew(options, host), context)
  }))
