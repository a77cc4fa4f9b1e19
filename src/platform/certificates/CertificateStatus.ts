/** Works out the HTTPS status of each host, and what the operator should do about it. */
import * as DateTime from "effect/DateTime"
import type { Certificate } from "./CertificateRecord.ts"
import type { Listed } from "./CertificateSchemas.ts"
import * as HostName from "./HostName.ts"
import * as OrderRecord from "./OrderRecord.ts"
import * as Renewal from "./Renewal.ts"

export interface Context {
  readonly now: number
  /** Whether this node orders certificates. */
  readonly hasAcme: boolean
  readonly unreadable: ReadonlySet<Certificate>
}

export const iso = (time: number): string => DateTime.formatIso(DateTime.makeUnsafe(time))

const statusOf = (certificate: Certificate, { now, unreadable }: Context): Listed["status"] => {
  if (unreadable.has(certificate)) return "unreadable"
  if (certificate.expiresAt <= now) return "expired"
  return Renewal.isExpiring(certificate, now) ? "expiring" : "valid"
}

const remedyFor = ({ error, host, source, status }: Omit<Listed, "remedy">, hasAcme: boolean): string | null => {
  const add = "`shoal cert add CERT KEY`"
  const renew = `\`shoal cert renew ${host}\``
  if (status === "unreadable") {
    return `Add the key that encrypted it with \`shoal key install\`, or run ${source === "acme" ? renew : add}.`
  }
  if (error !== null) return `The cluster retries automatically. To retry now, run ${renew}.`
  if (status === "valid" || status === "pending") return null
  if (source === "manual") return `Install a new certificate with ${add}.`
  if (HostName.isWildcard(host)) return `Wildcard certificates are not issued automatically; install yours with ${add}.`
  return hasAcme ? `Run ${renew}.` : `Start the nodes with --acme-email, or install your own certificate with ${add}.`
}

const describe = (snapshot: Renewal.Snapshot, host: string, inUse: boolean, context: Context): Listed => {
  const certificate = HostName.lookup(snapshot.certificates, host)
  const isAutomatic = Renewal.isAutomatic(snapshot, host)
  const order: OrderRecord.State = (isAutomatic ? snapshot.orders.get(host) : undefined) ?? {}
  const { failure, owner, requested } = order
  const isManaged = isAutomatic && (context.hasAcme || !OrderRecord.isOver(order))
  const next = failure
    ? Renewal.retriesAt(failure, context.now)
    : certificate && Renewal.renewsAt(certificate, context.now)
  const listed = {
    host,
    status: certificate ? statusOf(certificate, context) : failure ? "failed" : isManaged ? "pending" : "missing",
    source: certificate === undefined ? null : certificate.directory === undefined ? "manual" : "acme",
    issuer: certificate?.issuer ?? null,
    expiresAt: certificate === undefined ? null : iso(certificate.expiresAt),
    inUse,
    ordering: owner !== undefined || (requested === true && (failure?.retryAt ?? 0) <= context.now),
    nextOrderAt: isManaged && next !== undefined ? iso(next) : null,
    error: failure?.message ?? null
  } as const
  return { ...listed, remedy: inUse ? remedyFor(listed, context.hasAcme) : null }
}

/** Lists every host that has or needs a certificate, in alphabetical order. */
export const list = (snapshot: Renewal.Snapshot, context: Context): ReadonlyArray<Listed> => {
  const { certificates, wanted } = snapshot
  const used = new Set(Array.from(wanted, (host) => HostName.lookup(certificates, host)))
  const hosts = new Set([...certificates.keys(), ...[...wanted].filter((host) => !HostName.isLocal(host))])
  return [...hosts].sort().map((host) =>
    describe(snapshot, host, wanted.has(host) || used.has(certificates.get(host)), context)
  )
}
