/** Collects the name, type and description of every metric. */
import * as Metric from "effect/Metric"
import { GatewayMetrics } from "../../runtime/gateway/metrics/GatewayMetrics.ts"
import { list, read, root } from "./Repository.ts"

interface Row {
  readonly name: string
  readonly kind: string
  readonly meaning: string
}

/** The modules that define Effect metrics. A metric is documented only if its module exports it. */
const modules: ReadonlyArray<object> = await Promise.all(
  list("src", ".ts").filter((file) => /Metric\.\w+\(\s*"shoal_/.test(read(file))).map((file) =>
    import(/* @vite-ignore */ `${root}/${file}`)
  )
)

const nothing = { inflight: 0, queued: 0, instances: 0, spares: 0, routes: 0, peers: 0, clients: 0 }

export const rows: ReadonlyArray<Row> = [
  ...new GatewayMetrics().families(nothing).map(({ help, name, type }) => ({ name, kind: type, meaning: help })),
  ...modules.flatMap((module) =>
    Object.values<unknown>({ ...module }).filter(Metric.isMetric).map(({ description, id, type }) => ({
      name: id,
      kind: type.toLowerCase(),
      meaning: description ?? ""
    })).sort((a, b) => a.name < b.name ? -1 : 1)
  )
]

/** Descriptions by metric name. */
export const known: ReadonlyMap<string, string> = new Map(rows.map(({ meaning, name }) => [name, meaning]))
