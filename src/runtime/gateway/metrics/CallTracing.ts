/** Records one span for each node that handles a call, and one for the function itself. Trace context is read from
 * and propagated in the W3C `traceparent` header. */
import * as Context from "effect/Context"
import * as Exit from "effect/Exit"
import * as Headers from "effect/http/Headers"
import * as HttpTraceContext from "effect/http/HttpTraceContext"
import * as Option from "effect/Option"
import type * as Tracer from "effect/Tracer"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import type { Sampling } from "../../../platform/telemetry/otel/OtelSettings.ts"
import type { Call } from "../dispatch/Call.ts"
import * as CallError from "../dispatch/CallError.ts"
import type { Rejection, Tracing } from "./Telemetry.ts"

const parentHeader = "traceparent"
const longestPath = 1024
const knownMethods = new Set(["CONNECT", "DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT", "QUERY", "TRACE"])

interface Spans {
  /** Covers the call's entire time on this node. */
  readonly whole: Tracer.Span
  /** Covers execution on a local instance. */
  function: Tracer.Span | undefined
}

/** Samples by trace ID, so that every node makes the same decision. */
const isChosen = (traceId: string, ratio: number): boolean =>
  Number.parseInt(traceId.slice(-13), 16) < ratio * 0x10_0000_0000_0000

export class CallTracing implements Tracing {
  readonly #tracer: Tracer.Tracer
  readonly #sampling: Sampling
  readonly #chance: () => number
  readonly #spans = new WeakMap<Call, Spans>()

  constructor(tracer: Tracer.Tracer, sampling: Sampling, chance: () => number = Math.random) {
    this.#tracer = tracer
    this.#sampling = sampling
    this.#chance = chance
  }

  arrived(call: Call): void {
    const { callId, entry, headers, method, origin, requestUrl = "" } = call.info
    const { name, version } = call.pool.manifest
    const parent = parentOf(HeaderBlock.get(headers, parentHeader))
    // `tracestate` is meaningless without a valid parent.
    if (Option.isNone(parent)) call.info.headers = HeaderBlock.remove(headers, "tracestate")
    const whole = this.#begin({
      name: entry ? `${verbOf(method)} /function/${name}` : `run ${name}`,
      kind: "server",
      at: call.arrivedAt,
      parent,
      sampled: this.#isSampled(parent, entry)
    })
    this.#spans.set(call, { whole, function: undefined })
    whole.attribute("faas.name", name)
    whole.attribute("faas.version", version)
    whole.attribute("faas.invocation_id", callId)
    if (!entry) return
    whole.attribute("http.route", `/function/${name}`)
    describeRequest(whole, { method, origin, url: requestUrl })
  }

  rejected(request: Rejection): void {
    const { arrivedAt: at, callId, method, reason, traceparent } = request
    const parent = parentOf(traceparent)
    // Omit the function name from the span name, because a client could send any number of distinct names.
    const span = this.#begin({
      name: verbOf(method),
      kind: "server",
      at,
      parent,
      sampled: this.#isSampled(parent, true)
    })
    const status = CallError.status(reason)
    describeRequest(span, request)
    span.attribute("faas.invocation_id", callId)
    span.attribute("http.response.status_code", status)
    end(span, status >= 500 ? reason : "ok")
  }

  runs(call: Call): void {
    const spans = this.#spans.get(call)
    if (spans === undefined) return
    const { whole } = spans
    const { name } = call.pool.manifest
    const parent = Option.some(whole)
    const span = this.#begin({ name, kind: "internal", at: call.startedAt, parent, sampled: whole.sampled })
    span.attribute("faas.coldstart", call.start !== "warm")
    spans.function = span
    propagate(call, span)
  }

  leaves(call: Call): void {
    const spans = this.#spans.get(call)
    if (spans !== undefined) propagate(call, spans.whole)
  }

  ran(call: Call, outcome: string): void {
    const spans = this.#spans.get(call)
    if (spans?.function === undefined) return
    end(spans.function, outcome)
    spans.function = undefined
  }

  ended(call: Call, outcome: string): void {
    const spans = this.#spans.get(call)
    if (spans === undefined) return
    const { whole } = spans
    const status = CallError.isReason(outcome) ? CallError.status(outcome) : call.status ?? 0
    const result = outcome === "ok" && status >= 500 ? String(status) : outcome
    this.ran(call, result)
    if (call.info.entry && status > 0) whole.attribute("http.response.status_code", status)
    end(whole, result)
    this.#spans.delete(call)
  }

  /** Forwarded calls always inherit the entry node's sampling decision. */
  #isSampled(parent: Option.Option<Tracer.AnySpan>, entry: boolean): boolean {
    const { followsCaller, ratio } = this.#sampling
    if (Option.isNone(parent)) return this.#chance() < ratio
    return followsCaller || !entry ? parent.value.sampled : isChosen(parent.value.traceId, ratio)
  }

  #begin(
    { at, ...span }: Pick<Parameters<Tracer.Tracer["span"]>[0], "name" | "kind" | "parent" | "sampled"> & {
      readonly at: number
    }
  ): Tracer.Span {
    return this.#tracer.span({
      ...span,
      annotations: Context.empty(),
      links: [],
      startTime: nanos(at),
      root: Option.isNone(span.parent)
    })
  }
}

/** Converts a `performance.now()` timestamp to nanoseconds since the Unix epoch. */
const nanos = (at: number): bigint => BigInt(Math.round((performance.timeOrigin + at) * 1e6))

/** Client disconnects and peer refusals are not errors. */
const benignOutcomes = new Set(["aborted", "refused"])

const end = (span: Tracer.Span, outcome: string): void => {
  if (outcome === "ok") return span.end(nanos(performance.now()), Exit.void)
  if (benignOutcomes.has(outcome)) return span.end(nanos(performance.now()), Exit.interrupt())
  span.attribute("error.type", outcome)
  span.end(nanos(performance.now()), Exit.fail(outcome))
}

const verbOf = (method: string): string => knownMethods.has(method) ? method : "HTTP"

const describeRequest = (
  span: Tracer.Span,
  { method, origin, url }: Pick<Rejection, "method" | "origin" | "url">
): void => {
  span.attribute("http.request.method", knownMethods.has(method) ? method : "_OTHER")
  if (!knownMethods.has(method)) span.attribute("http.request.method_original", method)
  span.attribute("url.scheme", origin?.startsWith("https:") === true ? "https" : "http")
  span.attribute("url.path", url.slice(0, longestPath).split("?", 1)[0])
}

/** Matches future versions of `traceparent`. They start with the fields of version 00, and may append more. */
const laterVersion = /^(?!00|ff)[0-9a-f]{2}(-.{52})(?:-.*)?$/

const parentOf = (header: string | undefined): Option.Option<Tracer.AnySpan> =>
  header === undefined
    ? Option.none()
    : HttpTraceContext.w3c(Headers.fromRecordUnsafe({ [parentHeader]: header.replace(laterVersion, "00$1") }))

/** Sets `traceparent` so that this span becomes the parent of the next hop. */
const propagate = ({ info }: Call, { sampled, spanId, traceId }: Tracer.Span): void => {
  const text = `00-${traceId}-${spanId}-${sampled ? "01" : "00"}`
  info.headers = HeaderBlock.set(info.headers, parentHeader, text)
}
