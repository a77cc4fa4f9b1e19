/** Connects Effect's logger, error reporter and spans to those of the platform. */
import * as Cause from "effect/Cause"
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as ErrorReporter from "effect/ErrorReporter"
import * as Fiber from "effect/Fiber"
import * as Formatter from "effect/Formatter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Logger from "effect/Logger"
import type * as LogLevel from "effect/LogLevel"
import * as Tracer from "effect/Tracer"

export interface CallState {
  /** The span of the gateway. */
  readonly parent: Tracer.ExternalSpan | undefined
  /** The errors that have been logged. Effect reports one error at several levels. */
  readonly reported: Set<unknown>
}

export const CurrentCall = Context.Reference<CallState | undefined>("shoal/functions/CurrentCall", {
  defaultValue: () => undefined
})

type AnyFiber = Fiber.Fiber<unknown, unknown>

const maxReported = 100

const methods: Partial<Record<LogLevel.LogLevel, "debug" | "error" | "warn">> = {
  Fatal: "error",
  Error: "error",
  Warn: "warn",
  Debug: "debug",
  Trace: "debug"
}

/** The default logger prints every level with `console.log`. This one keeps its format, and changes only the method. */
const logger: Logger.Logger<unknown, void> = Logger.make((options) => {
  const { fiber, logLevel } = options
  const output = fiber.getRef(Console.Console)
  const leveled = {
    log: (...values: ReadonlyArray<unknown>) => output[methods[logLevel] ?? "log"](...values),
    error: (...values: ReadonlyArray<unknown>) => output.error(...values)
  }
  const getRef = (ref: Context.Reference<unknown>) => ref.key === Console.Console.key ? leveled : fiber.getRef(ref)
  Logger.defaultLogger.log({ ...options, fiber: Object.create(fiber, { getRef: { value: getRef } }) })
})

const errorOf = (reason: Cause.Reason<unknown>): unknown =>
  reason._tag === "Fail" ? reason.error : reason._tag === "Die" ? reason.defect : undefined

/** `Cause.pretty` omits an error's fields, which are all that a tagged error without a message has to say. */
const describeFields = (reason: Cause.Reason<unknown>): string => {
  const error = errorOf(reason)
  if (!(error instanceof Error) || error.message !== "") return ""
  const fields = Object.entries(error).filter(([name]) => name !== "_tag" && name !== "cause")
  return fields.length === 0 ? "" : `\n${error.name} ${Formatter.format(Object.fromEntries(fields))}`
}

/** Logs the errors that the call has not logged yet. Like a plain handler's exception, they bypass the app's logger. */
export const logFailure = (fiber: AnyFiber, subject: string, reasons: ReadonlyArray<Cause.Reason<unknown>>): void => {
  const { parent, reported } = fiber.getRef(CurrentCall) ?? {}
  const fresh = reasons.filter((reason) => reason._tag !== "Interrupt" && reported?.has(errorOf(reason)) !== true)
  if (fresh.length === 0) return
  for (const reason of fresh) if (reported !== undefined && reported.size < maxReported) reported.add(errorOf(reason))

  const traceId = (parent ?? Context.getOrUndefined(fiber.context, Tracer.ParentSpan))?.traceId
  const trace = traceId === undefined ? "" : ` in trace ${traceId}`
  const text = Cause.pretty(Cause.fromReasons(fresh)) + fresh.map(describeFields).join("")
  fiber.getRef(Console.Console).error(`${subject} failed${trace}: ${text}`)
}

/** A handler's typed error is usually part of its contract. One that nothing handles is reported again by the server,
 * along with the response that it became. */
const reporter: ErrorReporter.ErrorReporter = {
  [ErrorReporter.TypeId]: ErrorReporter.TypeId,
  report: ({ cause: { reasons }, fiber }) => {
    const response = reasons.map(errorOf).find(HttpServerResponse.isHttpServerResponse)
    const isUnexpected = (reason: Cause.Reason<unknown>): boolean =>
      !ErrorReporter.isIgnored(errorOf(reason)) && (response ? response.status >= 500 : reason._tag === "Die")
    logFailure(fiber, fiber.getRef(CurrentCall) ? "the call" : "the layer", reasons.filter(isUnexpected))
  }
}

/** Returns the ID of the gateway's span, if it stands in for this one. The default tracer's spans are never exported, so
 * a request that named one as its parent would leave a gap in the call's trace. */
const findStandIn = (fiber: AnyFiber | undefined, span: Tracer.AnySpan): string | undefined => {
  // Another tracer may wrap the default, and export its spans.
  if (!(span instanceof Tracer.NativeSpan) || fiber?.getRef(Tracer.Tracer) !== Tracer.nativeTracer) return undefined
  const parent = fiber.getRef(CurrentCall)?.parent
  return parent?.traceId === span.traceId ? parent.spanId : undefined
}

/** Returns the header that makes outgoing work a child of the fiber's span. */
export const traceparentOf = (fiber: AnyFiber): string | undefined => {
  const span = Context.getOrUndefined(fiber.context, Tracer.ParentSpan)
  if (span === undefined) return undefined
  const spanId = findStandIn(fiber, span) ?? span.spanId
  return `00-${span.traceId.padStart(32, "0")}-${spanId}-${span.sampled ? "01" : "00"}`
}

/** Effect's HTTP and RPC clients open a span for each request, set one of these attributes, and then send its ID. */
const requestAttributes = ["http.request.method", "rpc.method"]

const spanInCall: Tracer.Tracer["span"] = (options) => {
  const span = new Tracer.NativeSpan(options)
  const standIn = options.kind === "client" ? findStandIn(Fiber.getCurrent(), span) : undefined
  if (standIn === undefined) return span

  const own = span.spanId
  let chosen: string | undefined
  const get = (): string => {
    chosen ??= requestAttributes.some((name) => span.attributes.has(name)) ? standIn : own
    return chosen
  }
  return Object.defineProperty(span, "spanId", { get })
}

/** Makes the requests of Effect's clients name the gateway's span as their parent. Every other span keeps its own ID.
 *
 * This changes Effect's fallback itself, because a tracer or a `Fetch` in the call's context would override the one
 * that a client was built with. */
export const continueTraces = (): void => void Reflect.set(Tracer.nativeTracer, "span", spanInCall)

/** The defaults of a function's layer, which it may replace. */
export const services: Context.Context<never> = Context.empty().pipe(
  Context.add(Logger.CurrentLoggers, new Set([logger, Logger.tracerLogger])),
  Context.add(ErrorReporter.CurrentErrorReporters, new Set([reporter]))
)

/** Adds the platform's reporter to those in a context. */
export const withReporter = <R>(context: Context.Context<R>): Context.Context<R> => {
  const reporters = Context.get(context, ErrorReporter.CurrentErrorReporters)
  return reporters.has(reporter)
    ? context
    : Context.add(context, ErrorReporter.CurrentErrorReporters, new Set([...reporters, reporter]))
}
