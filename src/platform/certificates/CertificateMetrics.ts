/** Certificate metrics. They are not labeled by host, because a cluster can have thousands of hosts. */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import { type Listed, statuses } from "./CertificateSchemas.ts"

export const hosts = Metric.gauge("shoal_certificate_hosts", {
  description: "Hosts that need a certificate, by status (as shown by `shoal cert list`)"
})

export const expiry = Metric.gauge("shoal_certificate_expiry_timestamp_seconds", {
  description: "Earliest expiry of any certificate in use, in Unix time, or 0 if none is in use"
})

/** Labeled by `outcome`: `issued`, `rejected` or `unavailable`. */
export const orders = Metric.counter("shoal_certificate_orders_total", {
  description: "Attempts by this node to obtain a certificate from the ACME CA",
  incremental: true
})

export const update = Effect.fnUntraced(function*(all: ReadonlyArray<Listed>) {
  const used = all.filter(({ inUse }) => inUse)
  for (const status of statuses) {
    yield* Metric.update(Metric.withAttributes(hosts, { status }), used.filter((each) => each.status === status).length)
  }
  const [first] = used.flatMap(({ expiresAt }) => expiresAt ?? []).sort()
  yield* Metric.update(expiry, first === undefined ? 0 : Date.parse(first) / 1000)
})
