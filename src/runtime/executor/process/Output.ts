/** Reads the pipes of an app's process.
 *
 * Invariants: F2 (excessive output slows only the app that writes it), M5 (buffered output is bounded). */
import type { Readable } from "node:stream"
import { warningPrefix } from "../../../contract/protocol/LogLines.ts"
import * as Control from "../channel/Control.ts"
import * as HostMessages from "../channel/HostMessages.ts"
import * as LogCapture from "../guest/LogCapture.ts"
import * as WorkerdLog from "./WorkerdLog.ts"

const PauseMs = 10
/** Fits the longest log line, even if JSON escapes every character. */
const MaxMessage = 8 * Control.MaxLine

/** Calls `onLine` for each line. An unfinished line is emitted once it exceeds `maxLength`. */
const readLines = (pipe: Readable, maxLength: number, onLine: (line: string) => void): void => {
  let partial = ""
  pipe.setEncoding("utf8").on("error", () => {})
  pipe.on("data", (text: string) => {
    const lines = (partial + text).split(/\r?\n/)
    partial = (lines.at(-1) ?? "").length > maxLength ? "" : lines.pop() ?? ""
    for (const line of lines) onLine(line)
    if (text.length < maxLength) return
    pipe.pause()
    setTimeout(() => pipe.resume(), PauseMs)
  })
  pipe.on("end", () => partial === "" || onLine(partial))
}

/** Reads one JSON value per line. */
export const readJson = (pipe: Readable, onValue: (value: unknown) => void): void =>
  readLines(pipe, MaxMessage, (line) => {
    try {
      onValue(JSON.parse(line))
    } catch {
      // The line is not a control message, so the function's own code must have written it.
    }
  })

/** Reads the valid control messages of a Node.js app. */
export const readMessages = (pipe: Readable, onMessage: (message: Control.FromWorker) => void): void => {
  const admit = HostMessages.limit()
  readJson(pipe, (value) => {
    const message = admit(Control.parse(value))
    if (message !== undefined) onMessage(message)
  })
}

/** Many programs write their whole log to standard error. A line is an error unless it states another level near its
 * start, or is an access log entry. */
const levelOf = (line: string): Control.Line["level"] => {
  if (line.startsWith(warningPrefix)) return "warn"
  const [, upper, lower] = stated.exec(line.slice(0, 100)) ?? []
  const level = (upper ?? lower)?.toLowerCase() ?? (/ HTTP\/[\d.]+" [1-4]\d\d\b/.test(line) ? "info" : "error")
  return level === "debug" || level === "info" ? level : level.startsWith("warn") ? "warn" : "error"
}

const stated =
  /\b(DEBUG|INFO|WARN|WARNING|ERROR|CRITICAL|FATAL)\b|(?:\[|\blevel"?[=:] ?"?)(debug|info|warn|warning|error|fatal)\b/

interface Pipes {
  readonly stdout: Readable | null
  readonly stderr: Readable | null
}

/** Turns standard output and standard error into rate-limited log lines. */
export class Output {
  readonly writer: LogCapture.Writer
  lastError = ""
  /** Whether V8 has reported that the heap is full. */
  isOutOfMemory = false

  constructor(sink: LogCapture.Sink) {
    this.writer = new LogCapture.Writer(sink)
  }

  followWorkerd({ stderr, stdout }: Pipes): void {
    const log = (fallback: Control.Line["level"]) => (text: string): void => {
      const line = WorkerdLog.parse(text, fallback)
      if (line !== undefined) this.writer.line(...line)
    }
    if (stdout !== null) readLines(stdout, MaxMessage, log("info"))
    if (stderr !== null) readLines(stderr, MaxMessage, log("error"))
  }

  follow({ stderr, stdout }: Pipes): void {
    if (stdout === null || stderr === null) return
    readLines(stdout, Control.MaxLine, (line) => this.writer.line("info", line))
    readLines(stderr, Control.MaxLine, (line) => {
      this.isOutOfMemory ||= line.includes("JavaScript heap out of memory")
      this.lastError = line.slice(0, Control.MaxMessage) || this.lastError
      this.writer.line(levelOf(line), line)
    })
  }
}
