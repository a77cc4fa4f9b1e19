/** Asks the CA when each certificate should be renewed (ACME Renewal Information, RFC 9773). A CA moves the time forward
 * before it revokes a certificate. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Crypto from "node:crypto"
import * as Problems from "../../../library/actor/Problems.ts"
import type { Certificate } from "../CertificateRecord.ts"
import { iso } from "../CertificateStatus.ts"
import * as Inventory from "../Inventory.ts"
import * as Renewal from "../Renewal.ts"
import type * as AcmeClient from "./AcmeClient.ts"
import * as AcmeError from "./AcmeError.ts"
import * as X509 from "./X509.ts"

const Info = Schema.Struct({ suggestedWindow: Schema.Struct({ start: Schema.String, end: Schema.String }) })

const hour = 3_600_000
const intervals = { minMs: 60_000, defaultMs: 6 * hour, maxMs: 24 * hour, afterErrorMs: hour }
const problemKey = "certificates/renewal-info"

/** Stores the renewal time that the CA suggests, and returns how long the CA wants to wait before the next check.
 * Returns undefined if the certificate has been replaced in the meantime. */
const check = Effect.fnUntraced(function*(acme: AcmeClient.AcmeClient, host: string, certificate: Certificate) {
  const base = acme.directory.renewalInfo
  const id = X509.identify(certificate.chain)
  if (base === undefined || id === undefined) return intervals.maxMs
  const { retryAfterMs, value } = yield* acme.get(`${base.replace(/\/$/, "")}/${id}`, Info)
  const [start = NaN, end = NaN] = [value.suggestedWindow.start, value.suggestedWindow.end].map(AcmeError.parseDate)
  if (!(start < end)) {
    return yield* new AcmeError.AcmeError({ reason: "rejected", message: "the renewal window is invalid" })
  }
  // The ID serves as the random number, so that every check of the same window picks the same time.
  const renewAt = Math.floor(start + (end - start) * Crypto.hash("sha256", id, "buffer").readUInt32BE() / 2 ** 32)
  if (renewAt !== certificate.renewAt) {
    const written = yield* Inventory.updateCertificate(
      host,
      (current) => current?.chain === certificate.chain ? { ...current, renewAt } : current
    )
    if (written.certificate?.chain !== certificate.chain) return undefined
    yield* Effect.annotateLogs(Effect.logInfo("the CA suggested a renewal time"), { host, renewAt: iso(renewAt) })
  }
  return retryAfterMs ?? intervals.defaultMs
})

/** Returns a function that checks the certificates that are due for a check. */
export const make = <R>(directory: string, connect: Effect.Effect<AcmeClient.AcmeClient, AcmeError.AcmeError, R>) => {
  /** Keyed by host rather than by certificate, so that a CA whose windows are always in the past causes only one order
   * per interval. */
  const checks = new Map<string, { readonly at: number; readonly waitMs: number; readonly error: string | undefined }>()
  return Effect.fnUntraced(function*(snapshot: Renewal.Snapshot) {
    const now = yield* Clock.currentTimeMillis
    const managed = new Map(
      [...snapshot.certificates].filter(([host, certificate]) =>
        certificate.directory === directory && Renewal.isAutomatic(snapshot, host)
      )
    )
    for (const host of checks.keys()) if (!managed.has(host)) checks.delete(host)
    const client = yield* Effect.cached(connect)
    let outage: AcmeError.AcmeError | undefined
    for (const [host, certificate] of managed) {
      const last = checks.get(host)
      if (last !== undefined && now >= last.at && now < last.at + last.waitMs) continue
      const { error, waitMs } = yield* Effect.match(
        Effect.flatMap(outage ?? client, (acme) => check(acme, host, certificate)),
        {
          onSuccess: (waitMs) => ({ waitMs, error: undefined }),
          onFailure: (cause) => {
            if (cause._tag !== "AcmeError") return { waitMs: 0, error: cause.message || cause._tag }
            if (cause.reason === "unavailable") outage = cause
            return { waitMs: cause.retryAfterMs ?? intervals.afterErrorMs, error: cause.message }
          }
        }
      )
      if (waitMs === undefined) continue
      checks.set(host, { at: now, error, waitMs: Math.min(Math.max(waitMs, intervals.minMs), intervals.maxMs) })
    }
    const [host, failed] = [...checks].find(([, { error }]) => error !== undefined) ?? []
    yield* failed === undefined ? Problems.resolve(problemKey) : Problems.report(problemKey, {
      check: "certificates",
      message: `cannot ask the CA when to renew the certificate for ${host}: ${failed.error}`,
      remedy: "Check that the node can reach the CA. Until then, certificates are renewed on their normal schedule.",
      isWarning: true
    })
  }, Effect.scoped)
}
