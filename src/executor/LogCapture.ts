/** What a function prints, as bounded log lines with the call they belong to.
 *
 * Job: console, standard streams and writes to their descriptors work as on a terminal. What one call of the console prints
 * is one entry of the log; what is written to a stream is cut at the ends of its lines. Calls that run at the same time do
 * not mix: each has its own groups and its own begun line.
 * Boundary: runs in the worker, before user code. Lines leave one by one through the worker's message port, which also
 * works while the function's loop is stuck and right before it exits. Too many are dropped and counted; the count
 * travels with the next line, or after a moment with an empty one. What child processes and native code print does not pass here.
 * Invariants: F2 (a flood of logs costs a counter), M5. */
import { AsyncLocalStorage } from "node:async_hooks"
import { Console } from "node:console"
import process from "node:process"
import type * as Executor from "../functions/protocol/Executor.ts"
import * as Control from "./Control.ts"
import * as StdioCapture from "./StdioCapture.ts"

/** The call that code runs for. */
export const currentCall = new AsyncLocalStorage<{
  readonly head: Executor.CallHead
  readonly onLost: ((error: unknown) => void) | undefined
  printing: Printing | undefined
  fail(error: unknown): void
}>()

export type Sink = (line: Control.Line) => void
type Level = Control.Line["level"]

/** What is kept between two writes, of a call or of code outside of calls. */
export interface Printing {
  /** Indentation by `console.group`. */
  indent: string
  /** Text without the end of its line. */
  readonly begun: { 1: string; 2: string }
}

const nothing = (): Printing => ({ indent: "", begun: { 1: "", 2: "" } })

const outside = nothing()

const here = (): Printing => {
  const call = currentCall.getStore()
  return call === undefined ? outside : call.printing ??= nothing()
}
const levels = { 1: "info", 2: "error" } as const
const maxIndent = 64
/** Text outside of calls waits this long for the end of its line, and a count of lost lines for the next one. */
const endMs = 1000

/** Sends lines as far as their number allows. */
class Writer {
  readonly #sink: Sink
  #tokens = Control.LineBurst
  #filled = performance.now()
  #dropped = 0
  #ending: NodeJS.Timeout | undefined
  #telling: NodeJS.Timeout | undefined

  constructor(sink: Sink) {
    this.#sink = sink
  }

  /** False: there were too many, and this one was counted. */
  admits(): boolean {
    if (this.#tokens < 1) {
      const now = performance.now()
      this.#tokens = Math.min(Control.LineBurst, (now - this.#filled) * Control.LinesPerSecond / 1000)
      if (this.#tokens < 1) {
        this.#dropped++
        this.#telling ??= setTimeout(this.tell, endMs).unref()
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

  /** Nothing may come that the count of lost lines could travel with. */
  readonly tell = (): void => {
    clearTimeout(this.#telling)
    this.#telling = undefined
    if (this.#dropped > 0) this.#send({ callId: undefined, ...loss })
  }

  #send(line: Pick<Control.Line, "callId" | "level" | "text">): void {
    this.#sink({ ...line, at: Date.now(), dropped: this.#dropped })
    this.#dropped = 0
  }

  /** Text for a standard stream. */
  readonly text = (stream: 1 | 2, text: string): void => {
    const { begun } = here()
    const lines = (begun[stream] + text).split("\n")
    const rest = lines.pop() ?? ""
    if (rest.length > Control.MaxLine) lines.push(rest)
    begun[stream] = rest.length > Control.MaxLine ? "" : rest
    for (const line of lines) this.line(levels[stream], line)
    if (rest === "" || begun !== outside.begun || this.#ending !== undefined) return
    this.#ending = setTimeout(() => this.#endOutside(), endMs).unref()
  }

  /** Ends the lines that the running code has begun. */
  readonly end = (): void => {
    const { begun } = here()
    for (const stream of [1, 2] as const) {
      if (begun[stream] === "") continue
      this.line(levels[stream], begun[stream])
      begun[stream] = ""
    }
  }

  #endOutside(): void {
    this.#ending = undefined
    currentCall.exit(this.end)
  }
}

const loss: typeof Executor.loss = { level: "warn", text: "" }

let writer = new Writer(() => {})

/** The call that runs prints no more. */
export const end = (): void => {
  if (currentCall.getStore()?.printing !== undefined) writer.end()
}

/** A console that writes each entry with this level, or that of its stream. */
const consoleOf = (level?: Level): Console => {
  const to = (stream: 1 | 2) => ({
    write: (entry: string): boolean => {
      const { begun, indent } = here()
      const text = entry.slice(0, -1)
      writer.line(
        level ?? levels[stream],
        begun[stream] + (indent === "" ? text : indent + text.replaceAll("\n", `\n${indent}`))
      )
      begun[stream] = ""
      return true
    }
  })
  const inspectOptions = { breakLength: Infinity, maxStringLength: Control.MaxLine }
  // Its type asks for whole streams; what it uses of one is `write`.
  return Reflect.construct(Console, [
    { stdout: to(1), stderr: to(2), ignoreErrors: false, colorMode: false, inspectOptions }
  ])
}

/** The method of a console, called only when there is room for a line: nothing is formatted in vain. */
const gated =
  (from: Console, method: "debug" | "error" | "info" | "log" | "warn") => (...values: Array<unknown>): void => {
    if (writer.admits()) from[method](...values)
  }

const replaceConsole = (): void => {
  const [plain, low, warning] = [consoleOf(), consoleOf("debug"), consoleOf("warn")]
  const group = (...values: Array<unknown>): void => {
    if (values.length > 0) plain.log(...values)
    const printing = here()
    if (printing.indent.length < maxIndent) printing.indent += "  "
  }
  Object.assign(console, plain, {
    log: gated(plain, "log"),
    info: gated(plain, "info"),
    error: gated(plain, "error"),
    debug: gated(low, "debug"),
    warn: gated(warning, "warn"),
    // Not wrapped: its stack begins behind itself.
    trace: Reflect.get(low, "trace"),
    group,
    groupCollapsed: group,
    groupEnd: () => {
      const printing = here()
      printing.indent = printing.indent.slice(2)
    }
  })
}

const replaceStreams = (): void => {
  for (const [stream, number] of [[process.stdout, 1], [process.stderr, 2]] as const) {
    const decoder = new TextDecoder()
    stream.write = (chunk: Uint8Array | string, ...rest: ReadonlyArray<unknown>): boolean => {
      writer.text(number, StdioCapture.decode(decoder, chunk, rest[0]))
      const done = rest.at(-1)
      if (typeof done === "function") queueMicrotask(() => done())
      return true
    }
  }
}

/** Points everything that prints in this thread at `sink`. */
export const install = (sink: Sink): void => {
  writer = new Writer(sink)
  replaceConsole()
  replaceStreams()
  StdioCapture.install(writer.text)
  process.on("exit", () => {
    writer.end()
    writer.tell()
  })
}
