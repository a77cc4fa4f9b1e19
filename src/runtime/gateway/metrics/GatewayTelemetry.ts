/** Exports traces and metrics from the gateway thread. Export failures are logged and never affect calls. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Scope from "effect/Scope"
import * as Exporters from "../../../platform/telemetry/otel/Exporters.ts"
import type { Settings } from "../../../platform/telemetry/otel/OtelSettings.ts"
import { CallTracing } from "./CallTracing.ts"
import type { Family } from "./GatewayMetrics.ts"
import type { Telemetry } from "./Telemetry.ts"

/** How often metrics are sampled. */
const sampleMs = 1000
/** Once a metric has this many series, no more per-function series are added. The limit is needed because a series stays
 * registered after its function is removed. */
const maxSeries = 4096
/** Limits how long the final flush can delay shutdown. */
const flushTimeout = "1 second"

/** Starts the exporters. Resolves to undefined if they fail to start. */
export const open = async (settings: Settings, log: Exporters.Log): Promise<Telemetry | undefined> => {
  const { metrics, sampling, traces } = settings
  const scope = Scope.makeUnsafe()
  const exporters = Layer.mergeAll(
    traces === undefined ? Layer.empty : Exporters.traces(settings, traces, log),
    metrics === undefined ? Layer.empty : Exporters.metrics(settings, metrics, log)
  )
  const built = await Effect.runPromiseExit(
    Effect.flatMap(Layer.buildWithScope(exporters, scope), (context) => Effect.provideContext(Effect.tracer, context))
  )
  if (Exit.isFailure(built)) {
    log("failed to start the telemetry exporters", { cause: String(built.cause) })
    return undefined
  }
  let timer: NodeJS.Timeout | undefined
  return {
    tracing: traces === undefined ? undefined : new CallTracing(built.value, sampling),
    measure: (read) => {
      if (metrics === undefined) return
      const register = makeRegistrar(read)
      register()
      timer = setInterval(register, sampleMs).unref()
    },
    close: async () => {
      clearInterval(timer)
      await Effect.runPromise(Effect.timeoutOption(Scope.close(scope, Exit.void), flushTimeout))
    }
  }
}

/** Returns a function that samples the metrics and adds any new series to Effect's registry. */
const makeRegistrar = (read: () => ReadonlyArray<Family>): () => void => {
  const context = Context.empty()
  const known = new Map<string, Map<string, Metric.Registration>>()
  let values = new Map<string, number>()
  let families = new Map<string, Family>()
  const refresh = () => {
    families = new Map(read().map((family) => [family.name, family]))
    values = new Map()
  }
  const valueOf = (name: string, key: string): number => values.get(name + key) ?? 0
  const hooks = <State>(get: () => State) => ({ get, update: () => {}, modify: () => {} })
  return () => {
    refresh()
    const all = [...families.values()].flatMap((family) => family.type === "histogram" ? [] : family.values)
    const functions = new Set(all.map(({ labels }) => labels["function"]))
    for (const family of families.values()) {
      const { help: description, name } = family
      const series = known.get(name) ?? new Map<string, Metric.Registration>()
      known.set(name, series)
      if (family.type === "histogram") {
        if (series.size > 0) continue
        series.set(
          "",
          Metric.registerUnsafe(
            Metric.histogram(name, { description, boundaries: family.bounds }),
            context,
            hooks(() => stateOf(families.get(name)))
          )
        )
        continue
      }
      for (const { labels, value } of family.values) {
        const key = JSON.stringify(labels)
        values.set(name + key, value)
        if (series.has(key) || ("function" in labels && series.size >= maxSeries)) continue
        const options = { description, attributes: labels }
        if (family.type === "gauge") {
          const get = () => ({ value: valueOf(name, key) })
          series.set(key, Metric.registerUnsafe(Metric.gauge(name, options), context, hooks(get)))
        } else {
          const get = () => ({ count: valueOf(name, key), incremental: true })
          const counter = Metric.counter(name, { ...options, incremental: true })
          series.set(key, Metric.registerUnsafe(counter, context, hooks(get)))
        }
      }
      // An idle function's gauges are exported as zero, for as long as it has any other series.
      for (const [key, registration] of series) {
        const owner = /"function":"([^"]+)"/.exec(key)?.[1]
        if (owner === undefined || functions.has(owner)) continue
        registration.remove()
        series.delete(key)
      }
    }
  }
}

const stateOf = (family: Family | undefined): Metric.HistogramState => {
  if (family?.type !== "histogram") return { buckets: [], count: 0, min: 0, max: 0, sum: 0 }
  const { bounds, count, counts, max, min, sum } = family
  return { buckets: bounds.map((bound, at) => [bound, counts[at] ?? 0]), count, sum, min, max }
}
