/** Copies the node's own log messages to its `LogStore`. Function output bypasses this logger and is stored
 * regardless of the log level. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Logger from "effect/Logger"
import type { LogLevel } from "effect/LogLevel"
import * as References from "effect/References"
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Line from "./Line.ts"
import type { LogStore } from "./LogStore.ts"

const levels: Readonly<Record<LogLevel, Line.Level>> = {
  All: "trace",
  Trace: "trace",
  Debug: "debug",
  Info: "info",
  Warn: "warn",
  Error: "error",
  Fatal: "error",
  None: "trace"
}

/** The maximum length of a message or field. */
const maxText = 8192

const textOf = (value: unknown): string =>
  (typeof value === "string" ? value : Formatter.format(value)).slice(0, maxText)

const logger = (logStore: LogStore["Service"]) =>
  Logger.make<unknown, void>(({ cause, date, fiber, logLevel, message }) => {
    const [text = "", ...more] = (Array.isArray(message) ? message : [message]).map(textOf)
    if (text === Executor.logged.line) return
    const { callId, function: name, version, ...annotations } = fiber.getRef(References.CurrentLogAnnotations)
    const fields = Object.fromEntries(Object.entries(annotations).map(([key, value]) => [key, textOf(value)]))
    if (more.length > 0) fields["details"] = more.join(" ")
    if (cause.reasons.length > 0) fields["cause"] = Cause.pretty(cause).slice(0, maxText)
    const isFailure = text === Executor.logged.failure
    logStore.write({
      at: date.getTime(),
      level: levels[logLevel],
      text: isFailure ? fields["cause"] ?? text : text,
      ...(typeof name === "string" ? { function: name } : {}),
      ...(typeof version === "string" ? { version } : {}),
      ...(typeof callId === "string" ? { callId } : {}),
      ...(isFailure || Object.keys(fields).length === 0 ? {} : { fields })
    })
  })

/** Runs `effect` with an additional logger that writes to the store. */
export const provide = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  logStore: LogStore["Service"]
): Effect.Effect<A, E, R> =>
  Effect.flatMap(
    Logger.CurrentLoggers,
    (loggers) => Effect.provideService(effect, Logger.CurrentLoggers, new Set([...loggers, logger(logStore)]))
  )

/** Converts function output to a log line. */
export const fromFunctionLog = ({ at, callId, dropped, level, name, text, version }: Executor.Log): Line.Draft => ({
  at,
  level,
  function: name,
  version,
  ...(callId === undefined ? {} : { callId }),
  text,
  ...(dropped === 0 ? {} : { lost: dropped })
})
