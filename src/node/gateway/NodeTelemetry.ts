/** Exports control plane metrics to OpenTelemetry. `GatewayTelemetry` exports traces and the gateway's metrics. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import process from "node:process"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"
import * as OtelSettings from "../../platform/telemetry/otel/OtelSettings.ts"

/** Exports metrics until the scope closes. Returns the settings for the gateway, or undefined if export is not
 * configured. */
export const start = Effect.fnUntraced(function*(
  { name, release }: Pick<NodeConfig, "name" | "release">
): Effect.fn.Return<OtelSettings.Settings | undefined, never, Scope.Scope> {
  const { settings, warnings } = OtelSettings.read(process.env, { instance: name, release })
  for (const cause of warnings) {
    yield* Effect.annotateLogs(Effect.logWarning("ignoring an OpenTelemetry setting"), { cause })
  }
  if (settings?.metrics === undefined) return settings
  const { metrics } = settings
  const context = yield* Effect.context<never>()
  const log = (message: string, fields: Readonly<Record<string, unknown>>) =>
    void Effect.runForkWith(context)(Effect.annotateLogs(Effect.logWarning(message), fields))
  yield* Effect.promise(() => import("../../platform/telemetry/otel/Exporters.ts")).pipe(
    Effect.flatMap((_) => Layer.build(_.metrics(settings, metrics, log))),
    Effect.catchCause((cause) => Effect.logWarning("cannot export control plane metrics", cause))
  )
  return settings
})

export const exportIntervalMs = (settings: OtelSettings.Settings | undefined): number | undefined =>
  settings?.metrics === undefined ? undefined : Number(settings.variables["OTEL_METRIC_EXPORT_INTERVAL"])
