/** The table of every metric in docs/observing.md, from the metrics themselves: `node test/docs/Metrics.ts --write` puts it there. */
import * as Metric from "effect/Metric"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as Catalog from "../../src/catalog/CatalogMetrics.ts"
import * as Cluster from "../../src/cluster/Metrics.ts"
import { GatewayMetrics } from "../../src/gateway/metrics/GatewayMetrics.ts"
import * as Membership from "../../src/membership/Metrics.ts"
import * as LinkServer from "../../src/node/LinkServer.ts"
import * as PeerServer from "../../src/peers/PeerServer.ts"
import * as Releases from "../../src/upgrade/Metrics.ts"

const page = Path.resolve(import.meta.dirname, "../../docs/observing.md")

interface Row {
  readonly name: string
  readonly kind: string
  readonly meaning: string
}

const nothing = { inflight: 0, queued: 0, instances: 0, spares: 0, routes: 0, peers: 0, clients: 0 }

const rows: ReadonlyArray<Row> = [
  ...new GatewayMetrics().families(nothing).map(({ help, name, type }) => ({ name, kind: type, meaning: help })),
  ...[Cluster, Catalog, LinkServer, Releases, PeerServer, Membership].flatMap((module) =>
    Object.values<unknown>({ ...module }).filter(Metric.isMetric).map(({ description, id, type }) => ({
      name: id,
      kind: type.toLowerCase(),
      meaning: description ?? ""
    })).sort((a, b) => a.name < b.name ? -1 : 1)
  )
]

/** Meanings by name. */
export const known: ReadonlyMap<string, string> = new Map(rows.map(({ meaning, name }) => [name, meaning]))

const table = [
  "| metric | kind | meaning |",
  "|---|---|---|",
  ...rows.map(({ kind, meaning, name }) => `| \`${name}\` | ${kind} | ${meaning.replaceAll("|", "\\|")} |`)
].join("\n")

export const read = (): string => Fs.readFileSync(page, "utf8")

/** The page as it should be. */
export const rendered = (text: string): string => {
  const place = /(<!-- metrics -->\n)[\s\S]*?(\n<!-- end -->)/
  if (!place.test(text)) throw new Error("docs/observing.md has no place for the metrics")
  return text.replace(place, (_, start: string, end: string) => `${start}\n${table}\n${end}`)
}

if (process.argv.includes("--write") && process.argv[1] === import.meta.filename) {
  Fs.writeFileSync(page, rendered(read()))
}
