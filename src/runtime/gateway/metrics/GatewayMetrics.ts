/** Collects gateway metrics and renders them in the Prometheus text format. Updates do not allocate, and all labels
 * come from fixed sets or deployed functions. */

import * as CallHistogram from "../../../contract/protocol/CallHistogram.ts"
import type { PoolLoad } from "../../../contract/protocol/Link.ts"
import type * as Warm from "../../../contract/protocol/Warm.ts"
import { CallSampler, type Details, maxLabeled, type MeasuredPool, type Totals, type Version } from "./CallSampler.ts"
import * as Outcomes from "./Outcomes.ts"

const bounds = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30]

/** The events of further functions are counted without their names. */
const maxFunctions = CallHistogram.maxFunctions

/** Values sampled at scrape time. */
export interface Gauges {
  readonly inflight: number
  readonly queued: number
  readonly instances: number
  readonly spares: number
  readonly routes: number
  readonly peers: number
  readonly databases?: number | undefined
  readonly clients: number
  readonly spool?: { readonly memoryBytes: number; readonly diskBytes: number }
  readonly pools?: ReadonlyArray<PoolLoad>
  readonly instancePools?: Iterable<MeasuredPool>
}

/** A call that has ended, or has become an open connection. */
export interface Finished extends Required<Details> {
  manifest: Version
  outcome: Outcomes.Outcome
  /** The status of the function's response, or 0 if there was none. */
  status: number
  start: string
  /** The call's duration, without the time spent waiting for its client. */
  ms: number
  /** False if a peer forwarded the call, and therefore counts it toward its function. */
  isEntry: boolean
  hasAwaitedStart: boolean
  /** The statistics keys of the call's side in a rollout and in an upgrade. */
  rolloutSide: string | undefined
  upgradeSide: string | undefined
}

export type PublicProtocol = "http" | "https" | "h2"

export class GatewayMetrics {
  /** Keyed by outcome and then by start type, which avoids building a composite key per call. */
  readonly #calls = new Map<string, Map<string, number>>()
  readonly #rejected = new Map<string, number>()
  /** Keyed by function, and indexed by the first digit of the status. */
  readonly #responses = new Map<string, Array<number>>()
  readonly #instanceEvents: Readonly<Record<CallHistogram.InstanceEvent, Map<string, number>>> = {
    coldStarts: new Map(),
    evictions: new Map()
  }
  readonly #buckets = new Float64Array(bounds.length + 1)
  /** Per-function statistics for client calls since the node started. */
  readonly functions = new CallHistogram.Histograms()
  readonly sampler = new CallSampler()
  #seconds = 0
  #count = 0
  #shortest = Infinity
  #longest = 0
  readonly #connectionsClosed = new Map<string, number>()
  readonly #moves = new Map<string, { readonly labels: Readonly<Record<string, string>>; value: number }>()
  readonly #sqlRequests = new Map<string, number>()
  readonly cutOff = { stream: 0, task: 0 }
  connectionsOpened = 0
  startWaits = 0
  forwarded = 0
  received = 0
  refused = 0
  retried = 0
  silent = 0
  clientsClosed = 0
  clientsRefused = 0
  lookups = 0
  lookupsTimedOut = 0
  readonly publicRequests: Record<PublicProtocol, number> = { http: 0, https: 0, h2: 0 }
  publicRedirects = 0
  publicCompressed = 0
  tlsHandshakes = 0
  tlsHandshakesFailed = 0

  /** Counts a call in every figure. It keeps no reference to `call`. */
  record(call: Readonly<Finished>, now: number): void {
    const { manifest, ms, outcome, rolloutSide, status, upgradeSide } = call
    this.#countOnNode(call)
    if (!call.isEntry) return
    if (call.hasAwaitedStart) this.startWaits++
    const isError = Outcomes.isError(outcome, status)
    this.functions.count(manifest.name, ms, isError)
    if (rolloutSide !== undefined) this.functions.count(rolloutSide, ms, isError)
    if (upgradeSide !== undefined) this.functions.count(upgradeSide, ms, isError)
    const result = Outcomes.resultOf(outcome, status)
    if (result !== undefined) this.sampler.record(manifest, result, call, now)
  }

  #countOnNode({ ms, outcome, start }: Readonly<Finished>): void {
    const seconds = ms / 1000
    let starts = this.#calls.get(outcome)
    if (starts === undefined) this.#calls.set(outcome, starts = new Map())
    starts.set(start, (starts.get(start) ?? 0) + 1)
    let at = 0
    while (at < bounds.length && seconds > (bounds[at] ?? 0)) at++
    this.#buckets[at] = (this.#buckets[at] ?? 0) + 1
    this.#seconds += seconds
    this.#count++
    if (seconds < this.#shortest) this.#shortest = seconds
    if (seconds > this.#longest) this.#longest = seconds
  }

  /** Counts a response to a client. `name` is empty if the request matched no function. */
  response(name: string, status: number): void {
    let counts = this.#responses.get(name)
    if (counts === undefined && name !== "" && this.#responses.size >= maxFunctions) return this.response("", status)
    if (counts === undefined) this.#responses.set(name, counts = [0, 0, 0, 0, 0, 0])
    const digit = Math.floor(status / 100)
    counts[digit] = (counts[digit] ?? 0) + 1
  }

  instanceEvent(name: string, event: CallHistogram.InstanceEvent): void {
    const counts = this.#instanceEvents[event]
    const key = counts.has(name) || counts.size < maxFunctions ? name : ""
    counts.set(key, (counts.get(key) ?? 0) + 1)
    this.functions.countEvent(name, event)
  }

  /** Ends the series of every other function. */
  retain(names: ReadonlySet<string>): void {
    for (const table of [this.#responses, this.sampler.totals, ...Object.values(this.#instanceEvents)]) {
      for (const name of table.keys()) if (name !== "" && !names.has(name)) table.delete(name)
    }
    // The sides of rollouts and upgrades have a slash in their keys.
    this.functions.retain((key) => names.has(key) || key.includes("/"))
  }

  move(reason: Warm.Reason, outcome: Warm.Outcome): void {
    const count = this.#moves.get(`${reason} ${outcome}`) ?? { labels: { reason, outcome }, value: 0 }
    count.value++
    this.#moves.set(`${reason} ${outcome}`, count)
  }

  /** Records the end of a WebSocket or long-lived stream. */
  closeConnection(outcome: string): void {
    this.#connectionsClosed.set(outcome, (this.#connectionsClosed.get(outcome) ?? 0) + 1)
  }

  countSql(outcome: string): void {
    this.#sqlRequests.set(outcome, (this.#sqlRequests.get(outcome) ?? 0) + 1)
  }

  /** Counts rejected input from a peer or client. */
  reject(reason: string): void {
    if (this.#rejected.size >= 64 && !this.#rejected.has(reason)) return
    this.#rejected.set(reason, (this.#rejected.get(reason) ?? 0) + 1)
  }

  /** Returns a snapshot of all metrics. */
  families(gauges: Gauges): ReadonlyArray<Family> {
    const calls = [...this.#calls].flatMap(([outcome, starts]) =>
      [...starts].map(([start, value]) => ({ labels: { outcome, start }, value }))
    )
    const rejected = [...this.#rejected].map(([reason, value]) => ({ labels: { reason }, value }))
    const closed = [...this.#connectionsClosed].map(([outcome, value]) => ({ labels: { outcome }, value }))
    const open = closed.reduce((count, { value }) => count - value, this.connectionsOpened)
    let sum = 0
    const counts = bounds.map((_, at) => (sum += this.#buckets[at] ?? 0))
    return [
      counter("shoal_gateway_calls_total", "Completed calls, by outcome and start type", calls),
      {
        type: "histogram",
        name: "shoal_gateway_call_duration_seconds",
        help: "Call duration, from request arrival to the end of the response",
        bounds,
        counts,
        sum: this.#seconds,
        count: this.#count,
        min: this.#count === 0 ? 0 : this.#shortest,
        max: this.#longest
      },
      counter("shoal_gateway_rejected_total", "Rejected frames, handshakes and requests, by reason", rejected),
      counter("shoal_gateway_forwarded_total", "Calls forwarded to other nodes", this.forwarded),
      counter("shoal_gateway_received_total", "Calls received from other nodes", this.received),
      counter("shoal_gateway_refused_total", "Forwarded calls that this node refused", this.refused),
      counter(
        "shoal_gateway_retried_total",
        "Calls retried after a peer refused them, or after an instance or node failed",
        this.retried
      ),
      counter(
        "shoal_gateway_silent_total",
        "Number of times a peer stopped responding with calls in flight",
        this.silent
      ),
      counter("shoal_gateway_lookups_total", "Route lookups", this.lookups),
      counter("shoal_gateway_lookups_timed_out_total", "Route lookups that timed out", this.lookupsTimedOut),
      counter(
        "shoal_gateway_clients_closed_total",
        "Idle client connections closed because the connection limit was reached",
        this.clientsClosed
      ),
      counter(
        "shoal_gateway_clients_refused_total",
        "Client connections rejected because the connection limit was reached",
        this.clientsRefused
      ),
      gauge("shoal_gateway_clients", "Open client connections", gauges.clients),
      counter("shoal_gateway_connections_closed_total", "Closed WebSockets and long-lived streams, by outcome", closed),
      gauge("shoal_gateway_connections", "Open WebSockets and long-lived streams", open),
      gauge("shoal_gateway_inflight", "Calls in flight", gauges.inflight),
      gauge("shoal_gateway_queued", "Calls waiting for an instance", gauges.queued),
      gauge("shoal_gateway_instances", "Function instances on this node", gauges.instances),
      gauge("shoal_gateway_spares", "Pre-warmed workers available for new instances", gauges.spares),
      gauge("shoal_gateway_routes", "Function versions in the route cache", gauges.routes),
      gauge("shoal_gateway_peers", "Data connections to other nodes", gauges.peers),
      ...this.#clientFamilies(gauges),
      ...this.#sqlFamilies(gauges),
      ...this.#startFamilies(),
      ...this.#functionFamilies(),
      ...poolGauges(gauges.pools ?? []),
      memoryGauge(gauges.instancePools ?? []),
      ...this.#publicFamilies()
    ]
  }

  #clientFamilies({ spool }: Gauges): ReadonlyArray<Family> {
    const responses = [...this.#responses].flatMap(([name, counts]) =>
      counts.flatMap((value, digit) => value === 0 ? [] : [{ labels: { function: name, status: `${digit}xx` }, value }])
    )
    return [
      counter("shoal_gateway_responses_total", "Responses to clients, by function and status class", responses),
      gauge("shoal_gateway_buffered_bytes", "Space used by the bodies of slow clients, by medium", [
        { labels: { medium: "memory" }, value: spool?.memoryBytes ?? 0 },
        { labels: { medium: "disk" }, value: spool?.diskBytes ?? 0 }
      ])
    ]
  }

  #sqlFamilies({ databases = 0 }: Gauges): ReadonlyArray<Family> {
    const requests = Array.from(this.#sqlRequests, ([outcome, value]) => ({ labels: { outcome }, value }))
    return [
      counter("shoal_sql_requests_total", "Requests to SQL databases that began on this node, by outcome", requests),
      gauge("shoal_sql_databases", "SQL databases that are open on this node", databases)
    ]
  }

  #startFamilies(): ReadonlyArray<Family> {
    const each = (event: CallHistogram.InstanceEvent): ReadonlyArray<Value> =>
      Array.from(this.#instanceEvents[event], ([name, value]) => ({ labels: { function: name }, value }))
    return [
      counter("shoal_gateway_start_waits_total", "Client calls that waited for an instance to start", this.startWaits),
      counter(
        "shoal_function_cold_starts_total",
        "First instances that calls waited for, by function",
        each("coldStarts")
      ),
      counter("shoal_function_evictions_total", "Instances stopped early to make room, by function", each("evictions")),
      counter(
        "shoal_gateway_cut_off_total",
        "Streams and waitUntil tasks that were cut off because their instance or node stopped, by kind",
        Object.entries(this.cutOff).map(([kind, value]) => ({ labels: { kind }, value }))
      ),
      counter(
        "shoal_gateway_moves_total",
        "Attempts to start a warm function on another node, or again on this one, by reason and outcome",
        [...this.#moves.values()]
      )
    ]
  }

  /** Includes zeros, because `increase()` misses the first value of a series. */
  #functionFamilies(): ReadonlyArray<Family> {
    const each = (label: string, read: (totals: Totals) => Readonly<Record<string, number>>): ReadonlyArray<Value> =>
      [...this.sampler.totals].filter(([, { calls }]) => calls > 0).flatMap(([name, totals]) =>
        Object.entries(read(totals)).map(([key, value]) => ({ labels: { function: name, [label]: key }, value }))
      )
    return [
      counter(
        "shoal_function_calls_total",
        "Calls that entered the cluster through this node, by function and outcome",
        each(
          "outcome",
          ({ abandoned, calls, errors }) => ({ ok: calls - errors - abandoned, error: errors, abandoned })
        )
      ),
      counter(
        "shoal_function_duration_seconds_total",
        "Time that those calls waited for their responses to begin, by function and phase",
        each("phase", (_) => ({ start: _.startMs / 1000, queue: _.queueMs / 1000, execution: _.execMs / 1000 }))
      )
    ]
  }

  #publicFamilies(): ReadonlyArray<Family> {
    const requests = Object.entries(this.publicRequests).map(([protocol, value]) => ({ labels: { protocol }, value }))
    return [
      counter("shoal_public_requests_total", "Requests on the public listeners, by protocol", requests),
      counter("shoal_public_redirects_total", "Requests redirected to HTTPS", this.publicRedirects),
      counter("shoal_public_compressed_total", "Responses compressed by the public listeners", this.publicCompressed),
      counter("shoal_public_handshakes_total", "TLS handshakes, by outcome", [
        { labels: { outcome: "ok" }, value: this.tlsHandshakes },
        { labels: { outcome: "failed" }, value: this.tlsHandshakesFailed }
      ])
    ]
  }

  text(gauges: Gauges): string {
    return `${this.families(gauges).flatMap(linesOf).join("\n")}\n`
  }
}

export interface Value {
  readonly labels: Readonly<Record<string, string>>
  readonly value: number
}

export type Family =
  & { readonly name: string; readonly help: string }
  & (
    | { readonly type: "counter" | "gauge"; readonly values: ReadonlyArray<Value> }
    /** Bucket `counts` are cumulative. */
    | {
      readonly type: "histogram"
      readonly bounds: ReadonlyArray<number>
      readonly counts: ReadonlyArray<number>
      readonly sum: number
      readonly count: number
      readonly min: number
      readonly max: number
    }
  )

const valuesOf = (value: number | ReadonlyArray<Value>) => typeof value === "number" ? [{ labels: {}, value }] : value

const counter = (name: string, help: string, value: number | ReadonlyArray<Value>): Family => ({
  type: "counter",
  name,
  help,
  values: valuesOf(value)
})

const gauge = (name: string, help: string, value: number | ReadonlyArray<Value>): Family => ({
  type: "gauge",
  name,
  help,
  values: valuesOf(value)
})

const poolGauges = (pools: ReadonlyArray<PoolLoad>): ReadonlyArray<Family> => {
  const each = (combine: (value: number, pool: PoolLoad) => number): ReadonlyArray<Value> => {
    const values = new Map<string, number>()
    for (const pool of pools) values.set(pool.name, combine(values.get(pool.name) ?? 0, pool))
    return Array.from(values, ([name, value]) => ({ labels: { function: name }, value }))
  }
  return [
    gauge("shoal_function_instances", "Instances on this node, by function", each((sum, pool) => sum + pool.instances)),
    gauge(
      "shoal_function_utilization_ratio",
      "Recent utilization of each function's busiest version",
      each((max, pool) => Math.max(max, pool.utilization))
    ),
    gauge(
      "shoal_function_queue_seconds",
      "Recent mean queue time of each function's busiest version",
      each((max, pool) => Math.max(max, pool.queueMs / 1000))
    )
  ]
}

const memoryGauge = (pools: Iterable<MeasuredPool>): Family => {
  const bytes = new Map<string, number>()
  for (const { manifest: { name }, slots } of pools) {
    const label = bytes.has(name) || bytes.size < maxLabeled ? name : ""
    for (const { instance } of slots) {
      bytes.set(label, (bytes.get(label) ?? 0) + Math.round((instance.memoryMb ?? 0) * 2 ** 20))
    }
  }
  const values = Array.from(bytes, ([name, value]) => ({ labels: { function: name }, value }))
  return gauge("shoal_function_memory_bytes", "Memory of the instances on this node, by function", values)
}

const labelsOf = (labels: Value["labels"]): string => {
  const pairs = Object.entries(labels).map(([key, value]) => `${key}="${value}"`)
  return pairs.length === 0 ? "" : `{${pairs.join(",")}}`
}

const linesOf = (family: Family): ReadonlyArray<string> => {
  const { help, name, type } = family
  const head = [`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`]
  if (family.type !== "histogram") {
    return [...head, ...family.values.map(({ labels, value }) => `${name}${labelsOf(labels)} ${value}`)]
  }
  return [
    ...head,
    ...family.bounds.map((bound, at) => `${name}_bucket{le="${bound}"} ${family.counts[at]}`),
    `${name}_bucket{le="+Inf"} ${family.count}`,
    `${name}_sum ${family.sum}`,
    `${name}_count ${family.count}`
  ]
}
