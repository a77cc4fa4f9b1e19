/** Captures a function's console and standard stream output as log lines, attributed to the current call.
 *
 * Each console call becomes one log entry, while stream output is split at newlines. Lines are posted immediately, so
 * they arrive even if the function hangs or exits. Output from child processes and native code is not captured.
 *
 * Invariants: F2 (excess lines are only counted), M5 (the length and the rate of lines are bounded). */
import { AsyncLocalStorage } from "node:async_hooks"
import { Console } from "node:console"
import process from "node:process"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as Control from "../channel/Control.ts"
import * as FunctionScope from "./FunctionScope.ts"
import * as StdioCapture from "./StdioCapture.ts"

export const currentCall = new AsyncLocalStorage<{
  readonly head: Executor.CallHead
  readonly onLost: ((error: unknown) => void) | undefined
  readonly lifetime?: AbortSignal
  printing: OutputState | undefined
  fail(error: unknown): void
}>()

export type Sink = (line: Control.Line) => void
type Level = Control.Line["level"]

/** Each call has its own output state, so that output from concurrent calls is not interleaved. */
export interface OutputState {
  /** The current `console.group` indentation. */
  indent: string
  /** The unterminated line on stdout and on stderr. */
  readonly begun: { 1: string; 2: string }
}

const makeState = (): OutputState => ({ indent: "", begun: { 1: "", 2: "" } })

const outside = FunctionScope.local(makeState)

const currentState = (): OutputState => {
  const call = currentCall.getStore()
  return call === undefined ? outside() : call.printing ??= makeState()
}
const levels = { 1: "info", 2: "error" } as const
const maxIndent = 64
/** How long to wait before reporting dropped lines, or before flushing a partial line that was printed outside a
 * call. */
const flushDelayMs = 1000

/** Rate-limits log lines with a token bucket. */
export class Writer {
  readonly #sink: Sink
  #tokens = Control.LineBurst
  #filled = performance.now()
  #dropped = 0
  #flushTimer: NodeJS.Timeout | undefined
  #reportTimer: NodeJS.Timeout | undefined

  constructor(sink: Sink) {
    this.#sink = sink
  }

  /** Returns false, and counts the line as dropped, if the rate limit is exceeded. */
  admits(): boolean {
    if (this.#tokens < 1) {
      const now = performance.now()
      this.#tokens = Math.min(Control.LineBurst, (now - this.#filled) * Control.LinesPerSecond / 1000)
      if (this.#tokens < 1) {
        this.#dropped++
        this.#reportTimer ??= setTimeout(this.reportDropped, flushDelayMs).unref()
        return false
      }
      this.#filled = now
    }
    return true
  }

  line(level: Level, text: string): void {
    if (!this.admits()) return
    this.#tokens--
    const cut = text.length > Control.MaxLine ? `${text.slice(0, Control.MaxLine)}…` : text
    const callId = currentCall.getStore()?.head.callId
    this.#send({ callId, level, text: cut })
  }

  /** Reports the number of dropped lines now. Normally, that number is attached to the next log line. */
  readonly reportDropped = (): void => {
    clearTimeout(this.#reportTimer)
    this.#reportTimer = undefined
    if (this.#dropped > 0) this.#send({ callId: undefined, ...loss })
  }

  #send(line: Pick<Control.Line, "callId" | "level" | "text">): void {
    this.#sink({ ...line, at: Date.now(), dropped: this.#dropped })
    this.#dropped = 0
  }

  readonly text = (stream: 1 | 2, text: string): void => {
    const { begun } = currentState()
    const lines = (begun[stream] + text).split("\n")
    const rest = lines.pop() ?? ""
    if (rest.length > Control.MaxLine) lines.push(rest)
    begun[stream] = rest.length > Control.MaxLine ? "" : rest
    for (const line of lines) this.line(levels[stream], line)
    if (rest === "" || begun !== outside().begun || this.#flushTimer !== undefined) return
    this.#flushTimer = setTimeout(() => this.#endOutside(), flushDelayMs).unref()
  }

  readonly end = (): void => {
    const { begun } = currentState()
    for (const stream of [1, 2] as const) {
      if (begun[stream] === "") continue
      this.line(levels[stream], begun[stream])
      begun[stream] = ""
    }
  }

  #endOutside(): void {
    this.#flushTimer = undefined
    currentCall.exit(this.end)
  }
}

const loss: typeof Executor.loss = { level: "warn", text: "" }

let sink: Sink = () => {}
const writer = FunctionScope.local(() => new Writer((line) => sink(line)))

export const sendReport = (work: Executor.WorkReport): void =>
  sink({ ...loss, callId: undefined, at: Date.now(), dropped: 0, work })

/** Flushes the current call's partial lines. */
export const end = (): void => {
  if (currentCall.getStore()?.printing !== undefined) writer().end()
}

/** Sends everything that is pending, before the function stops. */
export const flush = (): void => {
  writer().end()
  writer().reportDropped()
}

/** Creates a console that logs at `level`. By default, it logs stdout as `info` and stderr as `error`. */
export const consoleOf = (level?: Level): Console => {
  const to = (stream: 1 | 2) => ({
    write: (entry: string): boolean => {
      const { begun, indent } = currentState()
      const text = entry.slice(0, -1)
      writer().line(
        level ?? levels[stream],
        begun[stream] + (indent === "" ? text : indent + text.replaceAll("\n", `\n${indent}`))
      )
      begun[stream] = ""
      return true
    }
  })
  const inspectOptions = { breakLength: Infinity, maxStringLength: Control.MaxLine }
  // The type requires full streams, but `Console` only calls `write`.
  return Reflect.construct(Console, [
    { stdout: to(1), stderr: to(2), ignoreErrors: false, colorMode: false, inspectOptions }
  ])
}

/** Checks the rate limit first, to avoid formatting lines that would be dropped. */
const rateLimit =
  (from: Console, method: "debug" | "error" | "info" | "log" | "warn") => (...values: Array<unknown>): void => {
    if (writer().admits()) from[method](...values)
  }

const replaceConsole = (): void => {
  const plain = consoleOf()
  const low = consoleOf("debug")
  const warning = consoleOf("warn")
  const group = (...values: Array<unknown>): void => {
    if (values.length > 0) plain.log(...values)
    const printing = currentState()
    if (printing.indent.length < maxIndent) printing.indent += "  "
  }
  Object.assign(console, plain, {
    log: rateLimit(plain, "log"),
    info: rateLimit(plain, "info"),
    error: rateLimit(plain, "error"),
    debug: rateLimit(low, "debug"),
    warn: rateLimit(warning, "warn"),
    // A wrapper would show up in the printed stack trace.
    trace: Reflect.get(low, "trace"),
    group,
    groupCollapsed: group,
    groupEnd: () => {
      const printing = currentState()
      printing.indent = printing.indent.slice(2)
    }
  })
}

/** Creates the `write` method for stdout or stderr. */
export const makeWrite = (stream: 1 | 2): (chunk: Uint8Array | string, ...rest: ReadonlyArray<unknown>) => boolean => {
  const decoder = new TextDecoder()
  return (chunk, ...rest) => {
    writer().text(stream, StdioCapture.decode(decoder, chunk, rest[0]))
    const done = rest.at(-1)
    if (typeof done === "function") queueMicrotask(() => done())
    return true
  }
}

/** Redirects this thread's output to a sink. Set `hasPipes` if another process already captures direct writes to the
 * file descriptors. */
export const install = (to: Sink, { hasPipes = false } = {}): void => {
  sink = to
  replaceConsole()
  process.stdout.write = makeWrite(1)
  process.stderr.write = makeWrite(2)
  if (!hasPipes) StdioCapture.install((stream, text) => writer().text(stream, text))
  process.on("exit", flush)
}
