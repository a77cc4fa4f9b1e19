/** Validates the `OTEL_*` environment variables and applies the OpenTelemetry defaults. PURE. */
import * as Result from "effect/Result"

export type Protocol = "http/protobuf" | "http/json"

export type Signal = "TRACES" | "METRICS"

export interface Settings {
  readonly variables: Readonly<Record<string, string>>
  /** Undefined if traces are not exported. */
  readonly traces: Protocol | undefined
  readonly metrics: Protocol | undefined
  readonly sampling: Sampling
  readonly release: string
  /** The name of the node. */
  readonly instance: string
}

export interface Sampling {
  /** The fraction of traces to sample. If `followsCaller` is set, the ratio applies only to root spans. */
  readonly ratio: number
  /** Whether to honor the caller's sampling decision. */
  readonly followsCaller: boolean
}

type Variables = Readonly<Record<string, string | undefined>>

const defaultEndpoint = "http://localhost:4318"

interface Rule {
  readonly names: RegExp
  readonly expected: string
  readonly accepts: (value: string) => boolean
}

const otlp = (option: string): RegExp => new RegExp(`^OTEL_EXPORTER_OTLP_(?:TRACES_|METRICS_)?${option}$`)

const oneOf = (...values: ReadonlyArray<string>): Omit<Rule, "names"> => ({
  expected: values.join(" or "),
  accepts: (value) => values.includes(value)
})

const pairs: Omit<Rule, "names"> = {
  expected: "key=value pairs with percent-encoded values (write % as %25)",
  accepts: (value) => value.includes("=") && Result.isSuccess(Result.try(() => decodeURIComponent(value)))
}

const milliseconds: Omit<Rule, "names"> = {
  expected: "a non-negative integer (milliseconds)",
  accepts: (value) => /^\d{1,9}$/.test(value)
}

/** Validation rules for every variable whose value could prevent Effect's exporters from starting. */
const rules: ReadonlyArray<Rule> = [
  { names: /^OTEL_SDK_DISABLED$/, ...oneOf("true", "false") },
  {
    names: otlp("ENDPOINT"),
    expected: `a URL such as ${defaultEndpoint}`,
    accepts: (value) => /^https?:$/.test(URL.parse(value)?.protocol ?? "")
  },
  {
    names: otlp("PROTOCOL"),
    ...oneOf("http/protobuf", "http/json"),
    expected: "http/protobuf or http/json, which collectors accept on port 4318"
  },
  { names: otlp("COMPRESSION"), ...oneOf("gzip", "none") },
  { names: otlp("TEMPORALITY_PREFERENCE"), ...oneOf("cumulative", "delta", "lowmemory") },
  { names: otlp("HEADERS"), ...pairs },
  { names: /^OTEL_RESOURCE_ATTRIBUTES$/, ...pairs },
  { names: otlp("TIMEOUT"), ...milliseconds },
  { names: /^OTEL_(?:BSP|METRIC)_EXPORT_TIMEOUT$/, ...milliseconds },
  {
    names: /^OTEL_(?:BSP_SCHEDULE_DELAY|BSP_MAX_EXPORT_BATCH_SIZE|METRIC_EXPORT_INTERVAL)$/,
    expected: "a positive integer",
    accepts: (value) => milliseconds.accepts(value) && Number(value) > 0
  },
  {
    names: /^OTEL_TRACES_SAMPLER$/,
    expected: "always_on, always_off or traceidratio, optionally prefixed with parentbased_",
    accepts: (value) => /^(?:parentbased_)?(?:always_on|always_off|traceidratio)$/.test(value)
  },
  {
    names: /^OTEL_TRACES_SAMPLER_ARG$/,
    expected: "a ratio from 0 to 1",
    accepts: (value) => Number(value) >= 0 && Number(value) <= 1
  }
]

/** Matches the variables whose values are case-insensitive. */
const caseInsensitive = /(?:_EXPORTER|_COMPRESSION|_PROTOCOL|_PREFERENCE|_SAMPLER|_DISABLED)$/

const readVariables = (env: Variables): Record<string, string> => {
  const found: Record<string, string> = {}
  for (const name in env) {
    const value = env[name]?.trim()
    if (name.startsWith("OTEL_") && value !== undefined && value !== "") {
      found[name] = caseInsensitive.test(name) ? value.toLowerCase() : value
    }
  }
  return found
}

/** Returns the name of the variable that sets an exporter option. A variable specific to traces or metrics takes
 * precedence over the general variable. */
export const variableFor = (variables: Variables, signal: Signal, option: string): string => {
  const own = `OTEL_EXPORTER_OTLP_${signal}_${option}`
  return own in variables ? own : `OTEL_EXPORTER_OTLP_${option}`
}

/** Returns the timeout for one export request. A configured value of 0 disables the timeout. */
export const timeoutMs = ({ variables }: Settings, signal: Signal): number =>
  Number(variables[variableFor(variables, signal, "TIMEOUT")] ?? 10_000) || Infinity

/** Reads the settings from the environment. An invalid variable is ignored, with a warning that omits its value.
 * `settings` is undefined if neither traces nor metrics are exported. */
export const read = (
  env: Variables,
  self: Pick<Settings, "instance" | "release">
): { readonly settings: Settings | undefined; readonly warnings: ReadonlyArray<string> } => {
  const all = readVariables(env)
  const warnings: Array<string> = []
  if (/^(?:true|yes|y|on|1)$/.test(all["OTEL_SDK_DISABLED"] ?? "")) return { settings: undefined, warnings }
  const variables: Record<string, string> = {}
  for (const [name, value] of Object.entries(all)) {
    const broken = rules.find(({ accepts, names }) => names.test(name) && !accepts(value))
    if (broken === undefined) variables[name] = value
    else warnings.push(`${name} must be ${broken.expected}`)
  }
  const protocolOf = (signal: Signal): Protocol | undefined => {
    const name = `OTEL_${signal}_EXPORTER`
    const endpoint = variableFor(all, signal, "ENDPOINT")
    const exporters = (variables[name] ?? (endpoint in all ? "otlp" : "none")).split(",").map((_) => _.trim())
    if (exporters.some((one) => one !== "otlp" && one !== "none")) warnings.push(`${name} must be otlp or none`)
    // An invalid endpoint disables the export. Falling back to another endpoint could send data and credentials to the
    // wrong server.
    if (!exporters.includes("otlp") || endpoint in all && !(endpoint in variables)) return undefined
    variables[name] = "otlp"
    if (!(endpoint in all)) {
      variables[`OTEL_EXPORTER_OTLP_${signal}_ENDPOINT`] = `${defaultEndpoint}/v1/${signal.toLowerCase()}`
    }
    return variables[variableFor(variables, signal, "PROTOCOL")] === "http/json" ? "http/json" : "http/protobuf"
  }
  const traces = protocolOf("TRACES")
  const metrics = protocolOf("METRICS")
  if (traces === undefined && metrics === undefined) return { settings: undefined, warnings }
  // For synchronous counters and histograms, lowmemory means delta.
  const temporality = "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE"
  if (variables[temporality] === "lowmemory") variables[temporality] = "delta"
  variables["OTEL_METRIC_EXPORT_INTERVAL"] ??= "60000"
  if (!/(?:^|,)\s*service\.name=[^,]/.test(variables["OTEL_RESOURCE_ATTRIBUTES"] ?? "")) {
    variables["OTEL_SERVICE_NAME"] ??= "shoal"
  }
  return { settings: { variables, traces, metrics, sampling: samplingOf(variables), ...self }, warnings }
}

const samplingOf = (variables: Variables): Sampling => {
  const sampler = variables["OTEL_TRACES_SAMPLER"] ?? "parentbased_always_on"
  const followsCaller = sampler.startsWith("parentbased_")
  if (sampler.endsWith("traceidratio")) {
    return { ratio: Number(variables["OTEL_TRACES_SAMPLER_ARG"] ?? 1), followsCaller }
  }
  return { ratio: sampler.endsWith("always_off") ? 0 : 1, followsCaller }
}
