/** Collects the name, type and description of every metric. */
import * as Metric from "effect/Metric"
import * as Catalog from "../../src/catalog/CatalogMetrics.ts"
import * as Cluster from "../../src/cluster/Metrics.ts"
import { GatewayMetrics } from "../../src/gateway/metrics/GatewayMetrics.ts"
import * as Membership from "../../src/membership/Metrics.ts"
import * as LinkServer from "../../src/node/LinkServer.ts"
import * as PeerServer from "../../src/peers/PeerServer.ts"
import * as Releases from "../../src/upgrade/Metrics.ts"

interface Row {
  readonly name: string
  readonly kind: string
  readonly meaning: string
}

const nothing = { inflight: 0, queued: 0, instances: 0, spares: 0, routes: 0, peers: 0, clients: 0 }

export const rows: ReadonlyArray<Row> = [
  ...new GatewayMetrics().families(nothing).map(({ help, name, type }) => ({ name, kind: type, meaning: help })),
  ...[Cluster, Catalog, LinkServer, Releases, PeerServer, Membership].flatMap((module) =>
    Object.values<unknown>({ ...module }).filter(Metric.isMetric).map(({ description, id, type }) => ({
      name: id,
      kind: type.toLowerCase(),
      meaning: description ?? ""
    })).sort((a, b) => a.name < b.name ? -1 : 1)
  )
]

/** Descriptions by metric name. */
export const known: ReadonlyMap<string, string> = new Map(rows.map(({ meaning, name }) => [name, meaning]))
